/** What a person reads before this machine takes a move over. */

import { visible } from '../base/visible.ts'
import { standingOf } from '../cluster/cilium/standing.ts'
import { standingText } from '../cluster/cilium/standing-checks.ts'
import { traitsOf } from '../library/builtin.ts'
import { beforeSwitch } from '../moves/checkpoints.ts'
import type { FoundMove } from '../rollback/take-over/find-move.ts'
import type { TakeOver } from '../run/take-over-plan.ts'
import { findingsText } from './findings-text.ts'
import { listedSteps } from './plan-summary.ts'
import { timeText } from './status-text.ts'
import { indentedTable, type TextOptions } from './table.ts'

/** Goes on from "the move is". Before the first keeper and after the last, only the nodes' notes show that there is one. */
export function moveStanding({ facts }: Pick<FoundMove, 'facts'>): string {
  const { state, ...rest } = standingOf(facts)
  return standingText({ ...rest, state: state === 'flannel' ? 'prepared' : state === 'cilium' ? 'commit' : state })
}

interface Shown extends Pick<TakeOver, 'move' | 'plan' | 'found' | 'isRollback'> {
  /** This machine has the folder of the run so far. */
  isOwn: boolean
  /** What `resume` would do. Absent for a rollback, which has its own preview. */
  forward?: { catchesUp: boolean; until: string | undefined }
}

export function takeOverText({ move, plan, found, isOwn, isRollback, forward }: Shown, options: TextOptions): string {
  const { holder, newNodes, withoutOrigin } = move
  const commit = plan.steps.find((step) => traitsOf(step).undoneIn === 'commit')
  const isCommitted = found.some(({ stepId }) => stepId === commit?.stepId)
  const rows = [
    ['the move is', isRollback ? 'partly rolled back' : moveStanding(move)],
    holder &&
      !isOwn && ['locked by', `${holder.user}@${holder.host} since ${timeText(holder.since)}, run ${holder.runId}`],
    newNodes.length > 0 && ['new nodes', newNodes.join(', ')],
    !isOwn && [
      'not known',
      'which connections and flows worked on flannel. So the checks compare with the cluster as it is now',
    ],
    withoutOrigin.length > 0 && [
      isOwn ? 'not known' : '',
      `the sysctls that ${withoutOrigin.join(', ')} had before the move. After a rollback, Cilium's sysctls stay there until the next boot, and Cilium's images stay too`,
    ],
    forward?.catchesUp && [
      'first',
      `all nodes switch back to flannel, as with migrate rollback --to before-switch. ${isCommitted ? 'The switch back restarts K3s on each node, but restarts no pod' : 'No pod restarts'}`,
    ],
    forward && ['steps', stepsLeft({ plan, found }, forward).join(', ') || 'none'],
  ].flatMap((row) => (row ? [row.map(visible)] : []))
  const title = isOwn ? 'The nodes have changed, so the move is planned again' : 'This machine takes over the move'
  const open = plan.findings.filter(({ level }) => level !== 'fine')
  const findings = forward && open.length > 0 ? findingsText(open, { ...options, verbose: false }) : []
  return `${[title, ...indentedTable(rows, options.width), ...(findings.length > 0 ? ['', ...findings] : [])].join('\n')}\n\n`
}

function stepsLeft(
  { plan, found }: Pick<Shown, 'plan' | 'found'>,
  { catchesUp, until }: NonNullable<Shown['forward']>,
): string[] {
  const ids = plan.steps.map(({ stepId }) => stepId)
  const last = until === undefined ? ids.length : ids.indexOf(until)
  const isPassed = (id: string) =>
    found.some(({ stepId, place }) => stepId === id && place === 'passed') &&
    !(catchesUp && ids.indexOf(id) > ids.indexOf(beforeSwitch.stepId))
  return listedSteps(plan)
    .map(({ stepId }) => stepId)
    .filter((id) => ids.indexOf(id) <= last && !isPassed(id))
}
