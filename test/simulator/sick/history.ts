/** What was sick when, and what that made impossible. It knows nothing of what `migrate` did or said. */
import { servers } from '../cluster/schedule.ts'
import type { ClusterState, NodeState } from '../cluster/state.ts'
import { kindOf, nodesWith } from './sicknesses.ts'
import type { Episode } from './story.ts'

export type Span = readonly [fromMs: number, toMs: number]

/** With one of these a node can't be brought back to flannel. */
export const disabling = ['down', 'no-ssh', 'k3s-fails', 'k3s-stopped', 'etcd-cut-off']
/** With one of these a server's etcd member does not vote. */
export const silencing = ['down', 'k3s-fails', 'k3s-stopped', 'etcd-cut-off']
export const full = ['run-full', 'disk-full']
/** The node is healthy all the same. */
export const lostAnswers = ['answer-lost', 'write-unanswered']

export class History {
  readonly #state: ClusterState
  readonly #episodes: readonly Episode[]

  constructor(state: ClusterState, episodes: readonly Episode[]) {
    this.#state = state
    this.#episodes = episodes
  }

  /** The sicknesses that lasted at any moment of this time. */
  during([fromMs, toMs]: Span): Episode[] {
    return this.#episodes.filter((one) => one.fromMs <= toMs && one.toMs > fromMs)
  }

  of(span: Span, kinds: readonly string[], node?: NodeState): Episode[] {
    return this.during(span).filter(
      ({ sick }) => kinds.includes(kindOf(sick)) && (!node || nodesWith(this.#state, sick).includes(node)),
    )
  }

  had(span: Span, kinds: readonly string[], node?: NodeState): boolean {
    return this.of(span, kinds, node).length > 0
  }

  without(span: Span, kinds: readonly string[]): NodeState[] {
    return Object.values(this.#state.nodes).filter((node) => !this.had(span, kinds, node))
  }

  /** Whether it holds at any moment of this time. Things get worse only when a sickness begins. */
  #ever(span: Span, holds: (moment: Span) => boolean): boolean {
    return this.during(span).some(({ fromMs }) => holds([Math.max(fromMs, span[0]), Math.max(fromMs, span[0])]))
  }

  /** So many servers had one of these at once that etcd had no quorum. */
  lackedQuorum(span: Span, kinds = silencing): boolean {
    const all = servers(this.#state)
    const members = (moment: Span) => all.length + (this.had(moment, ['dead-member']) ? 1 : 0)
    const voters = (moment: Span) => all.filter((node) => !this.had(moment, kinds, node)).length
    return this.#ever(span, (moment) => voters(moment) <= members(moment) / 2)
  }

  /** No server that answers could run K3s. @param kinds with which a server does not run */
  lackedServer(span: Span, kinds = silencing): boolean {
    const isOut = (moment: Span) => servers(this.#state).every((node) => this.had(moment, [...kinds, 'no-ssh'], node))
    return this.lackedQuorum(span, kinds) || this.#ever(span, isOut)
  }

  /** The operator's machine could not reach the API. */
  lackedApi(span: Span): boolean {
    return this.lackedServer(span) || this.had(span, ['api-hangs', 'operator-away'])
  }

  lackedWrites(span: Span): boolean {
    return this.lackedApi(span) || this.had(span, ['writes-denied', 'writes-hang', 'all-denied'])
  }
}
