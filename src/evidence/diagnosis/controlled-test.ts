import type { KubeApi } from '../../access/kube/api.ts'
import type { Node } from '../../access/ssh/node.ts'
import { FailedError, messageOf } from '../../base/errors.ts'
import {
  armResume,
  checkCronJobs,
  disarmResume,
  resumeCronJobs,
  runningJobs,
  suspendCronJobs,
} from '../../cluster/pods/suspended.ts'
import type { Clock } from '../../engine/model.ts'
import type { Evidence, Series } from '../baseline/evidence.ts'
import { pause } from '../baseline/watch-time.ts'

/**
 * Stands in the lock where a run's id would. Anyone who finds the cluster locked reads here what to do. All tests use the same
 * name, so a new test takes over the lock of one whose process is gone.
 */
export const lockName = 'controlled-test (if it is over: migrate diagnose --restore)'

/** The longest wait for Jobs that the CronJobs started before they were suspended. Those Jobs create pods too. */
const settleMs = 120_000
const lookEveryMs = 2_000
/** The servers resume the CronJobs this long after the planned end of the test. Starting to watch also takes a while. */
const graceMs = settleMs + 180_000

/** What was measured before the CronJobs were suspended, and while they were. */
export interface TestResult {
  cronJobs: string[]
  before: Evidence
  during: Evidence
}

/** Progress of a test. `names`: CronJobs, or the Jobs that it waits for. */
export interface TestStage {
  stage: 'found-left' | 'watching' | 'suspended' | 'waiting' | 'not-waited-for' | 'resumed'
  names: readonly string[]
}

export interface ControlledTestOptions {
  kube: KubeApi
  servers: readonly Node[]
  clock: Clock
  /** `namespace/name` each. */
  cronJobs: readonly string[]
  /** How long to measure while they are suspended. Waiting for their Jobs comes on top. */
  forMs: number
  /** Watches the cluster now. With pairs of an earlier time: those, for `forMs`. `early`: Ctrl-C ended it. */
  watch(again?: readonly Series[]): Promise<{ evidence: Evidence; early: boolean }>
  /** Ctrl-C. */
  stop: AbortSignal
  onStage(stage: TestStage): void
}

/**
 * Watches the cluster, suspends the CronJobs, and watches again. The CronJobs are always resumed: at the end, after Ctrl-C,
 * by a timer on the servers if this process or machine dies, or by `resumeLeft`.
 */
export async function controlledTest(options: ControlledTestOptions): Promise<TestResult> {
  const { kube, servers, cronJobs, watch, stop, onStage } = options
  const left = await resumeLeft(kube, servers)
  if (left.length > 0) onStage({ stage: 'found-left', names: left })
  await checkCronJobs(kube, cronJobs)
  onStage({ stage: 'watching', names: cronJobs })
  const before = await watch()
  if (before.early || stop.aborted) throw new FailedError('test stopped; no CronJob was suspended')
  const during = await whileSuspended(options, before.evidence.series)
  return { cronJobs: [...cronJobs], before: before.evidence, during }
}

/** Resumes the CronJobs that a test left suspended. The servers' timers are removed last, in case this process dies first. */
export async function resumeLeft(kube: KubeApi, servers: readonly Node[]): Promise<string[]> {
  const resumed = await resumeCronJobs(kube)
  // A server that does not answer keeps its timer. The timer then finds nothing to resume.
  await Promise.allSettled(servers.map((server) => disarmResume(server)))
  return resumed
}

async function whileSuspended(options: ControlledTestOptions, again: readonly Series[]): Promise<Evidence> {
  const { kube, servers, cronJobs, forMs, watch, stop, onStage } = options
  await arm(servers, cronJobs, forMs + graceMs)
  try {
    await suspendCronJobs(kube, cronJobs)
    onStage({ stage: 'suspended', names: cronJobs })
    await waitForJobs(options)
    if (stop.aborted)
      throw new FailedError('the test stopped before it had measured anything with the CronJobs suspended')
    return (await watch(again)).evidence
  } finally {
    onStage({ stage: 'resumed', names: await resumeLeft(kube, servers).catch(notResumed) })
  }
}

function notResumed(error: unknown): never {
  const why = messageOf(error)
  const next =
    "Resume the CronJobs now: migrate diagnose --restore. Otherwise a timer on the servers resumes the CronJobs when the test's time is over."
  throw new FailedError(`the CronJobs are still suspended: ${why}`, { next }, error)
}

/** One server with a timer is enough. Without any, nothing would resume the CronJobs if this process dies. */
async function arm(servers: readonly Node[], cronJobs: readonly string[], afterMs: number): Promise<void> {
  const tried = await Promise.allSettled(servers.map((server) => armResume(server, cronJobs, afterMs)))
  const failed = tried.flatMap((one) => (one.status === 'rejected' ? [String(one.reason)] : []))
  if (failed.length === tried.length)
    throw new FailedError(`no server could set a timer that resumes the CronJobs: ${failed.join('; ')}`, {
      next: 'No CronJob was suspended.',
    })
}

/** Waits for the Jobs of the CronJobs to end. Those that take too long are reported, and the test goes on. */
async function waitForJobs({ kube, clock, cronJobs, stop, onStage }: ControlledTestOptions): Promise<void> {
  const untilMs = clock.nowMs() + settleMs
  let isReported = false
  for (;;) {
    const left = await runningJobs(kube, cronJobs)
    if (left.length === 0 || stop.aborted) return
    if (clock.nowMs() >= untilMs) return onStage({ stage: 'not-waited-for', names: left })
    if (!isReported) onStage({ stage: 'waiting', names: left })
    isReported = true
    await pause(clock, lookEveryMs, stop)
  }
}
