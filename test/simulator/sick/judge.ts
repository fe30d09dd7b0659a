/** P28: plays a case, and judges it by the simulator's own view. */
import { duration } from '../../../src/base/duration.ts'
import { exitCodes } from '../../../src/base/errors.ts'
import { apiServers } from '../cluster/schedule.ts'
import type { ClusterState, NodeState } from '../cluster/state.ts'
import { differences, endStateOf } from '../end-state.ts'
import { deeds, rest } from '../owner/deeds.ts'
import { type Alter, unaltered } from '../play.ts'
import { podsUndisturbed } from '../promises/pods-undisturbed.ts'
import { isLocking } from '../promises/promise.ts'
import { type Case, siteOf } from './cases.ts'
import { carriersOf, newPodFaults, runningPodFaults } from './new-pods.ts'
import { nodesWith } from './sicknesses.ts'
import { type Exit, Story } from './story.ts'

/** README.md says what each demands. */
export type Property =
  | 'new pods'
  | 'on flannel'
  | 'exit code'
  | 'in time'
  | 'follows'
  | 'nothing left'
  | "owner's change"
  | 'not stopped'
  | 'P18'

export interface Verdict {
  /** How each was first broken. */
  broken: Partial<Record<Property, string>>
  /** The events, and how each command ended. */
  told: string[]
}

/** By when a rollback has the pods on flannel. */
const inTimeMs = { bySwitch: 60_000, byRestarts: 300_000, fromStages: 600_000 }
/** Keepers follow the decision, and pods that were restarted get ready. */
const settleMs = 20_000
const tenMinutes = 'wait 600s'

const isOnFlannel = (node: NodeState): boolean => !carriersOf(node).includes('cilium')
const canSwitch = (node: NodeState): boolean => node.handover?.committed === false || isOnFlannel(node)
const hasNoRun = ({ error }: Exit): boolean => error?.startsWith('there is no such run') === true
/** The two limits of docs/recovery.md#a-rollback-on-a-broken-cluster that a rollback itself names. */
const lacksRecord = ({ error }: Exit): boolean => /could not be written.*stay on Cilium/s.test(error ?? '')
const asksToStartK3s = ({ code, error }: Exit): boolean =>
  code === exitCodes.blocked && /on s1: systemctl start k3s/.test(error ?? '')
const isOfLock = (line: string): boolean => /\/var\/lib\/cni-migrate( |\/lock)|"kind":"Lease"|^leases: /.test(line)

class Judge implements Verdict {
  readonly broken: Verdict['broken'] = {}
  readonly told: string[]
  readonly #story: Story
  readonly #case: Case
  readonly #state: ClusterState
  #lastEvent = ''
  /** How the last command ended, if it was a whole rollback that nobody killed. */
  #rolledBack: Exit | null = null

  constructor(story: Story, one: Case) {
    this.#story = story
    this.#case = one
    this.#state = story.site.state
    this.told = [`${one.cluster}, from ${one.from}${one.deed ? `, the owner ${one.deed}` : ''}`]
  }

  #require(property: Property, faults: readonly (string | false)[]): void {
    const found = faults.filter(Boolean).slice(0, 6)
    if (found.length === 0 || property in this.broken) return
    this.broken[property] = found.join('; ').slice(0, 900)
    this.told.push(`    BROKEN ${property}: ${this.broken[property]}`)
  }

  /** @param tolerated sicknesses with which a node still counts */
  #well(...tolerated: string[]): NodeState[] {
    const others = this.#story.sick.filter((one) => !tolerated.includes(one.split(':')[0]))
    const sick = others.flatMap((one) => nodesWith(this.#state, one))
    return Object.values(this.#state.nodes).filter((node) => !sick.includes(node))
  }

  #requirePods(property: Property, nodes: readonly NodeState[]): void {
    const names = nodes.map(({ name }) => name)
    const faults = Object.entries(newPodFaults(this.#state, names)).map(([name, fault]) => `${name}: ${fault}`)
    this.#require(property, faults)
  }

  #requireFlannel(property: Property, nodes: readonly NodeState[]): void {
    const onCilium = nodes.map((node) => !isOnFlannel(node) && `${node.name} is on Cilium`)
    this.#require(property, [...onCilium, ...runningPodFaults(this.#state, nodes)])
  }

  async play(event: string): Promise<Exit | null> {
    const { simulation } = this.#story.site
    const nodes = Object.values(this.#state.nodes)
    const [sentBefore, isBySwitch] = [simulation.trace.length, nodes.every(canSwitch)]
    const onCiliumMs = new Map<NodeState, number>()
    this.#story.look = (afterMs) => {
      for (const node of nodes) if (!isOnFlannel(node)) onCiliumMs.set(node, afterMs)
    }
    this.told.push(event)
    this.#lastEvent = event
    const exit = await this.#story.play(event)
    const lacksApi = apiServers(this.#state).length === 0 && this.#story.sick.includes('k3s-stopped:s1')
    if (event === tenMinutes && !lacksApi) this.#requirePods('new pods', this.#well())
    if (exit === null) return null
    this.told.push(`    exit ${exit.code} after ${duration(exit.tookMs)} ${exit.error?.slice(0, 600) ?? ''}`)
    this.#rolledBack = /^rollback($|,)/.test(event) && exit.code !== 'killed' ? exit : null
    if (exit.code === 'killed' || (hasNoRun(exit) && nodes.every(isOnFlannel))) return exit
    // Without the API, nobody can tell whether the owner has changed Cilium since the move.
    if (this.#case.deed || (lacksApi && asksToStartK3s(exit))) {
      const sent = simulation.trace.slice(sentBefore).filter((one) => one.kind === 'sent' && !isLocking(one.what))
      this.#require("owner's change", [
        exit.code !== exitCodes.blocked && 'no refusal',
        ...sent.map(({ what }) => what),
      ])
      return exit
    }
    if (this.#story.sick.every((one) => one === 'services-denied'))
      this.#require('not stopped', [exit.error !== null && `exit ${exit.code}`])
    if (event.startsWith('rollback')) {
      await simulation.idle(settleMs)
      this.#judgeRollback(exit, isBySwitch, onCiliumMs)
    }
    return exit
  }

  #judgeRollback({ code }: Exit, isBySwitch: boolean, onCiliumMs: ReadonlyMap<NodeState, number>): void {
    const nodes = this.#well('agent-crashes', 'run-full', 'disk-full')
    this.#requireFlannel('on flannel', nodes)
    this.#require('exit code', [code !== exitCodes.done && code !== exitCodes.stopped && `exit ${code}`])
    const limitMs = inTimeMs[isBySwitch ? 'bySwitch' : this.#case.cluster === 'stages' ? 'fromStages' : 'byRestarts']
    const late = nodes.filter((node) => isOnFlannel(node) && onCiliumMs.get(node) > limitMs)
    this.#require(
      'in time',
      late.map((node) => `${node.name} took ${duration(onCiliumMs.get(node))}`),
    )
  }

  /** A whole rollback while all is still sick, and another after the healing if that one has not finished. */
  async end(): Promise<void> {
    const { simulation } = this.#story.site
    let exit = this.#rolledBack ?? (await this.play('rollback'))
    if (this.#lastEvent !== tenMinutes) await this.play(tenMinutes)
    // Cilium's operator has tainted a node whose agent crashes, and only a write ends that.
    if ([undefined, 'Services'].includes(this.#state.denies)) this.#requirePods('new pods', this.#well('agent-crashes'))
    // A server that was down after its commit still has its own flags, which only SSH can change.
    const keepsFlags = ({ powered, files }: NodeState) =>
      !powered && Object.values(files).some(({ text = '' }) => /flannel-backend\W+none/.test(text))
    const tolerated = ['agent-crashes', ...(lacksRecord(exit) ? [] : ['k3s-stopped', 'k3s-fails', 'down'])]
    const returning = asksToStartK3s(exit) ? [] : this.#well(...tolerated).filter((one) => !keepsFlags(one))
    if (this.#story.sick.length > 0) {
      await this.play('heal')
      await this.play('wait 120s')
      this.#requireFlannel('follows', returning)
      this.#requirePods('follows', returning)
    }
    if (exit.code !== exitCodes.done) exit = await this.play('rollback')
    await simulation.idle(60_000)
    // A run that has changed nothing is not rolled back, and the next one takes its locks.
    const left = differences(endStateOf(simulation.origin), endStateOf(this.#state))
    const lines = left.filter((line) => !(hasNoRun(exit) && isOfLock(line))).map((line) => line.slice(0, 150))
    this.#require('nothing left', [exit.code !== exitCodes.done && !hasNoRun(exit) && `exit ${exit.code}`, ...lines])
    this.#requirePods('nothing left', this.#well())
  }

  requireUndisturbed(): void {
    const { simulation } = this.#story.site
    this.#require('P18', podsUndisturbed.broken({ trace: simulation.trace, simulation }))
  }
}

/** @param hear gets each line that `migrate` says */
export async function playCase(one: Case, alter: Alter = unaltered, hear?: Story['hear']): Promise<Verdict> {
  const site = await siteOf(one)
  const story = Object.assign(new Story(site), { alter }, hear && { hear })
  const judge = new Judge(story, one)
  if (one.deed) {
    await deeds[one.deed](site)
    await rest(site)
  }
  const isWell = !one.deed && !one.events.some((event) => /-(crashes|stopped|fails|full|denied)|down:/.test(event))
  if (isWell) site.simulation.watch()
  for (const event of one.events) await judge.play(event)
  if (one.deed) await judge.play(tenMinutes)
  else await judge.end()
  if (isWell) judge.requireUndisturbed()
  return { broken: judge.broken, told: judge.told }
}
