/** What the tests of the move in place share. */
import { expect } from 'vitest'
import { type Base, prepare } from './base.ts'
import { inPlace } from './campaign.ts'
import { reconcile } from './cluster/evolve.ts'
import { pod } from './cluster/make.ts'
import { sandboxOf, stopSandbox } from './cluster/pods.ts'
import { kubeletLives } from './cluster/state.ts'
import { differences, endStateOf } from './end-state.ts'
import type { OperatorProcess } from './operator/process.ts'
import { type Alter, arrive } from './play.ts'
import { brokenPromises } from './promises/all.ts'
import { longestApartMs } from './promises/pods-undisturbed.ts'
import type { Simulation } from './simulation.ts'

/** The steps that only this runbook has, and that change something. */
export const ownSteps = [
  'origin-kept',
  'decision',
  'keeper',
  'adopt',
  'switch',
  'commit',
  'cronjobs-paused',
  'services-kept',
  'keeper-gone',
  'decision-gone',
]

/** Time enough for every node to follow the decision. */
export const settle = (simulation: Simulation): Promise<void> => simulation.idle(longestApartMs + 3_000)

/** An unfinished run keeps its locks, and they name its last process. */
const isOfLock = (line: string): boolean => /\/lock\/owner |"kind":"Lease"/.test(line)

/** The undo of `adopt` removes only the plugin's configuration, which containerd notices a moment later. The keeper's undo does the rest. */
const isIdlePlugin = (line: string): boolean => line.includes('+ 700 /var/lib/rancher/k3s/data/cni/cni-migrate ')

interface Walk {
  base: Base
  /** The id of the step before this one. */
  before(stepId: string): string
  /** A copy of the undisturbed run at this checkpoint. */
  at(stepId: string): Simulation
  /** Runs or rolls back to a checkpoint. Without one: to the end. */
  go(simulation: Simulation, way: 'forward' | 'back', stepId?: string, alter?: Alter): Promise<string>
  broken(simulation: Simulation): string[]
  /** It gets to the checkpoint, is then as the undisturbed run is there, and has kept every promise. */
  expectToReach(simulation: Simulation, way: 'forward' | 'back', stepId: string, when: string): Promise<void>
}

let walked: Promise<Walk> | undefined

/** Plans the move, and runs it from checkpoint to checkpoint. All tests of a process share it: fork `base.simulation`. */
export function walk(): Promise<Walk> {
  walked ??= walkOnce()
  return walked
}

async function walkOnce(): Promise<Walk> {
  const base = await prepare(inPlace)
  const ids = base.run.plan.steps.map(({ stepId }) => stepId)
  const before = (stepId: string) => ids[ids.indexOf(stepId) - 1] ?? ''
  const go: Walk['go'] = (simulation, way, stepId, alter) => arrive(simulation, base, way, stepId, alter)
  const moments = new Map<string, Simulation>()
  const simulation = base.simulation.fork()
  const wanted = new Set([...ownSteps, ...ownSteps.map(before)])
  for (const stepId of ids.filter((id) => wanted.has(id))) {
    expect(await go(simulation, 'forward', stepId), stepId).toBe('arrived')
    await settle(simulation)
    moments.set(stepId, simulation.fork())
  }
  const at = (stepId: string) => {
    const moment = moments.get(stepId)
    if (!moment) throw new Error(`the walk did not stop at ${stepId}`)
    return moment.fork()
  }
  const broken = (one: Simulation) => brokenPromises({ base, trace: one.trace, simulation: one })
  const expectToReach: Walk['expectToReach'] = async (one, way, stepId, when) => {
    expect(await go(one, way, stepId), when).toBe('arrived')
    await settle(one)
    // A rollback leaves no CronJob suspended: src/engine/let-go.ts
    const like = way === 'back' && stepId === 'cronjobs-paused' ? before(stepId) : stepId
    const different = differences(endStateOf(at(like).state), endStateOf(one.state))
    expect(
      different.filter((line) => !isOfLock(line) && !(stepId === before('adopt') && isIdlePlugin(line))),
      when,
    ).toEqual([])
    expect(broken(one), when).toEqual([])
  }
  return { base, before, at, go, broken, expectToReach }
}

type Trouble = (process: OperatorProcess) => void

/** Has something happen once, at the first instant for which `isNow` holds. */
function once(simulation: Simulation, isNow: (point?: string) => boolean, trouble: Trouble): void {
  simulation.onInstant = (process, point) => {
    if (!isNow(point)) return
    simulation.onInstant = () => undefined
    trouble(process)
  }
}

export const killAt = (simulation: Simulation, wanted: string): void =>
  once(
    simulation,
    (point) => point === wanted,
    (process) => process.die(),
  )

/**
 * Kills at each fault point of a task.
 * Those of the journal and of checkpoints lie between these, and are the same in every runbook.
 */
export async function expectKillsSurvived(stepId: string): Promise<void> {
  const { before, at, go, expectToReach } = await walk()
  for (const point of ['beforeApply', 'afterApply', 'beforeVerify', 'afterVerify']) {
    const simulation = at(before(stepId))
    killAt(simulation, `task.${point}:${stepId}`)
    expect(await go(simulation, 'forward'), point).toBe('killed')
    await settle(simulation)
    await expectToReach(simulation.fork(), 'forward', stepId, `${point}, resumed`)
    await expectToReach(simulation, 'back', before(stepId), `${point}, rolled back`)
  }
  for (const point of ['beforeUndo', 'afterUndo']) {
    const simulation = at(stepId)
    killAt(simulation, `task.${point}:${stepId}`)
    expect(await go(simulation, 'back', before(stepId)), point).toBe('killed')
    await settle(simulation)
    await expectToReach(simulation, 'back', before(stepId), point)
  }
}

/** When the first node has been sent this command of the handover, and the others have not. `patch`: the decision. */
export function whenSent(simulation: Simulation, command: string, trouble: Trouble): void {
  const isSent = () => {
    const last = simulation.trace.at(-1)
    return (
      last?.kind === 'sent' && last.words.some((word) => word === command || word.startsWith(`{"verb":"${command}"`))
    )
  }
  once(simulation, isSent, trouble)
}

/** When the release has the values with which the agents restart in cilium-alone, and not yet the last ones. */
export const killInLastRestart = (simulation: Simulation): void =>
  once(
    simulation,
    () => simulation.state.cilium.release?.values.includes('held-for: restart') === true,
    (process) => process.die(),
  )

export const networksOf = ({ state }: Simulation): Record<string, unknown> =>
  Object.fromEntries(Object.values(state.nodes).map(({ name, handover }) => [name, handover?.network]))

/** After every step and every undo, a pod that a policy selects starts on each of two nodes, and the oldest such ends. */
export function keepPodsStarting(simulation: Simulation): void {
  const { state } = simulation
  simulation.onInstant = (_process, point = '') => {
    if (!/^(step\.afterCheckpoint|task\.afterUndo):/.test(point)) return
    for (const node of Object.values(state.nodes).filter((one) => kubeletLives(one) && one.name.endsWith('1'))) {
      const jobs = state.pods.filter((one) => one.node === node.name && one.name.startsWith('job-'))
      const [oldest] = jobs.length < 3 ? [] : jobs
      const sandbox = oldest && sandboxOf(node, oldest)
      if (oldest && !sandbox) continue
      if (sandbox) stopSandbox(state, node, sandbox)
      const job = pod('shop', `job-${simulation.instants}${node.name}`, node.name, { app: 'db' })
      state.pods = [...state.pods.filter((one) => one !== oldest), job]
    }
    reconcile(state)
  }
}
