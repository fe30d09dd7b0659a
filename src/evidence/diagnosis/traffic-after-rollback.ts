/** The last step of a rollback. Undone steps do not show that the cluster works. */
import { FailedError } from '../../base/errors.ts'
import { isInTrial, isMigrated } from '../../cluster/cilium/standing.ts'
import type { Facts } from '../../cluster/facts/facts.ts'
import { isComing } from '../../cluster/k3s/unit.ts'
import { dnsReached } from '../../cluster/probes/state-checks.ts'
import { rollbackOnly, type StepTable } from '../../cluster/steps/declare.ts'
import { onRollback } from '../../cluster/steps/on-rollback.ts'
import { minutes, onCluster } from '../../cluster/steps/step.ts'
import { HopelessError, waitFor } from '../../cluster/steps/wait-for.ts'
import { mustAnswer, type World } from '../../cluster/steps/world.ts'
import { linesOf } from '../../engine/gate-step.ts'
import { type Finding, isBlocking, type TaskContext } from '../../engine/model.ts'
import { StoppedError } from '../../engine/operator.ts'
import { verified, verifiedFamilies } from './verification.ts'

const isOnCilium = (facts: Facts): boolean => isInTrial(facts) || isMigrated(facts)

async function failures(world: World): Promise<Finding[]> {
  const { before, now } = await world.compare(verifiedFamilies)
  mustAnswer(now.kube)
  // A take-over has no record, or one that was made on Cilium.
  const isComparable = before !== undefined && isOnCilium(before) === isOnCilium(now)
  return (isComparable ? verified(world.inventory, 'warns').check(now, { before }, {}) : dnsReached(now)).filter(
    isBlocking,
  )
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

/** As long as a run's own verify. It ends before the task's limit, so that the error can list all that fails. */
const patienceMs = minutes(5)
/** A node that can't try its paths for so long, as with a full disk, leaves the check for later. */
const unreadMs = minutes(2)

async function trafficWorks(world: World, { patienceMs: ofRound, ...task }: TaskContext): Promise<void> {
  const beganMs = world.clock.nowMs()
  let readMs = beganMs
  const unread: string[] = []
  const problem = async (): Promise<string | null> => {
    const failed = await failures(world).catch((error: unknown) => {
      // A round looks again by itself.
      if (!(error instanceof FailedError) || (!ofRound && world.clock.nowMs() - readMs < unreadMs)) throw error
      unread.push(error.message)
      return []
    })
    readMs = world.clock.nowMs()
    const isLate = world.clock.nowMs() - beganMs >= patienceMs
    const stopped = failed.length > 0 ? await sickNodes(world, isLate || ofRound !== undefined) : []
    if (stopped.length > 0) {
      unread.push(
        [...stopped, 'Until then, these checks fail:', ...failed.map(({ detail }) => `  ${detail}`)].join('\n'),
      )
      return null
    }
    if (failed.length === 0 || !isLate) return failed[0]?.detail ?? null
    throw new HopelessError(
      ['every change is undone, but some things that worked before the run still fail:', ...linesOf(failed)].join('\n'),
    )
  }
  await waitFor(world, task, 'the traffic that worked before', problem, 3_000)
  if (unread.length > 0)
    throw new StoppedError(`every change is undone, but the traffic can't be checked: ${unread.join('; ')}`, {
      next: 'Repair that',
    })
}

export const trafficAfterRollbackSteps = {
  'traffic-way-back': rollbackOnly({
    ...onCluster,
    title: 'test the traffic that worked before the run',
    why: 'The run counts as rolled back only when that traffic works again.',
    operation: onRollback({
      name: 'traffic.way-back',
      how: 'test the traffic paths that worked before the run, as migrate verify does',
      run: (world, _target, _note, task) => trafficWorks(world, task),
    }),
    undoWhileDown: 'waits',
    timeoutMs: 2 * patienceMs,
  }),
} satisfies StepTable
