/** The last step of a rollback. Undone steps do not show that the cluster works. */
import { FailedError } from '../../base/errors.ts'
import { isInTrial, isMigrated } from '../../cluster/cilium/standing.ts'
import { isComing } from '../../cluster/k3s/unit.ts'
import { linesOf } from '../../engine/gate-step.ts'
import { type Finding, isBlocking, type TaskContext } from '../../engine/model.ts'
import { StoppedError, WorseError } from '../../engine/operator.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { rollbackOnly, type StepTable } from '../../model/steps/declare.ts'
import { onRollback } from '../../model/steps/on-rollback.ts'
import { minutes, onCluster } from '../../model/steps/step.ts'
import { watchFor } from '../../model/steps/wait-for.ts'
import { mustAnswer, type World } from '../../model/steps/world.ts'
import { checkTraffic } from '../../traffic/check.ts'
import { verified, verifiedFamilies } from './verification.ts'

const isOnCilium = (facts: Facts): boolean => isInTrial(facts) || isMigrated(facts)

async function failures(world: World, task: TaskContext): Promise<Finding[]> {
  const { before, now } = await world.compare(verifiedFamilies())
  mustAnswer(now.kube)
  // A take-over has no record, or one that was made on Cilium.
  const isComparable = before !== undefined && isOnCilium(before) === isOnCilium(now)
  if (isComparable) return verified(world.inventory).check(now, { before }, {}).filter(isBlocking)
  const found = checkTraffic(world.inventory, undefined, now, { waits: true })
  // It is the only test here, so silence would read as a pass.
  const untested = found.find((one) => one.id === 'dns' && one.level === 'unknown' && !isBlocking(one))
  if (untested) await task.note('traffic not tested', untested.detail)
  return found.filter(isBlocking)
}

/** No wait repairs the traffic of a node without K3s. And nobody should accept lost traffic while a node is not Ready. */
async function sickNodes(world: World, countsUnready: boolean): Promise<string[]> {
  const { nodes, kube } = await world.look(['unit', 'kube'])
  return Object.values(nodes).flatMap(({ name, unit }) => {
    const listed = kube.nodes.find((node) => node.name === name)
    if (!isComing(unit))
      return `${unit.name} is not running on ${name}. To see why, run on that node: journalctl -u ${unit.name}`
    return countsUnready && listed?.ready === false ? `${name} is not Ready: ${listed.readyMessage}` : []
  })
}

/** So long after the last thing has recovered, the verdict stands. That includes the last reading. */
const patienceMs = 55_000
/** For a cluster that goes on recovering. It ends before the task's limit, so that the verdict can list all that fails. */
const longestMs = minutes(5)
const betweenMs = 3_000
/** A node that can't try its paths for so long, as with a full disk, leaves the check for later. */
const unreadMs = minutes(2)

/** @throws WorseError, StoppedError */
async function trafficWorks(world: World, { patienceMs: ofRound, ...task }: TaskContext): Promise<void> {
  const { clock } = world
  const beganMs = clock.nowMs()
  let [readMs, recoveredMs, fewest] = [beganMs, beganMs, Number.POSITIVE_INFINITY]
  let ending: Error | undefined
  const unchecked = (why: string) =>
    new StoppedError(`every change is undone, but the traffic can't be checked: ${why}`, { next: 'Repair that' })
  const problem = async (): Promise<string | null> => {
    const askedMs = clock.nowMs()
    const failed = await failures(world, task).catch((error: unknown) => {
      // A round looks again by itself.
      if (!(error instanceof FailedError) || (!ofRound && clock.nowMs() - readMs < unreadMs)) throw error
      ending = unchecked(error.message)
      return []
    })
    readMs = clock.nowMs()
    if (failed.length === 0) return null
    if (Number.isFinite(fewest) && failed.length < fewest) recoveredMs = readMs
    fewest = Math.min(fewest, failed.length)
    const nextEndMs = readMs + betweenMs + (readMs - askedMs)
    const isLate = nextEndMs > Math.min(recoveredMs + patienceMs, beganMs + longestMs)
    const stopped = await sickNodes(world, isLate || ofRound !== undefined)
    if (stopped.length > 0)
      ending = unchecked(
        [...stopped, 'Until then, these checks fail:', ...failed.map(({ detail }) => `  ${detail}`)].join('\n'),
      )
    else if (isLate) ending = stillFailing(failed)
    return ending ? null : (failed[0]?.detail ?? null)
  }
  await watchFor(world, task, 'the traffic that worked before', problem, betweenMs)
  if (ending) throw ending
}

const stillFailing = (failed: readonly Finding[]): WorseError =>
  new WorseError(
    ['every change is undone, but some things that worked before the run still fail:', ...linesOf(failed)].join('\n'),
    failed,
    'The rollback is finished. To test again, run migrate verify',
  )

export const trafficAfterRollbackSteps = {
  'traffic-way-back': rollbackOnly({
    ...onCluster,
    title: 'test the traffic that worked before the run',
    why: 'Undone steps do not show that the cluster works.',
    operation: onRollback({
      name: 'traffic.way-back',
      how: 'test the traffic paths that worked before the run, as migrate verify does',
      run: (world, _target, _note, task) => trafficWorks(world, task),
    }),
    undoneIn: 'traffic',
    inLaterRun: 'stages',
    undoWhileDown: 'waits',
    timeoutMs: 2 * longestMs,
  }),
} satisfies StepTable
