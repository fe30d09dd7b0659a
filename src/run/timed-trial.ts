/** A trial that nobody watches: when it switches back by itself, when it goes on, and when it waits for a person. */
import { FailedError, InputError } from '../base/errors.ts'
import { parseFacts } from '../collect/schema.ts'
import { type FactsReader, type Finding, isBlocking, type Plan } from '../engine/model.ts'
import { StoppedError } from '../engine/operator.ts'
import type { RunStore } from '../engine/run-store.ts'
import type { RunState } from '../engine/state.ts'
import type { Facts } from '../model/facts/facts.ts'
import { restsInTrial, safeWayBack, stepNamed, trialStep } from '../moves/checkpoints.ts'
import { newcomers } from '../moves/in-place/newcomers.ts'
import { brokenKeys, checkReads, checkTraffic } from '../traffic/check.ts'
import { isDropped, type JudgedFlows } from '../traffic/judge/flows.ts'
import { connect, type Person, systemClock } from './connections.ts'
import { readFlows } from './flows.ts'
import { type Job, storeOf } from './jobs.ts'
import { recordIn, withWorked } from './verify.ts'

/** Nodes add to their tables this often. */
const everyMs = 10_000
const afterStop = 'To commit to Cilium: migrate resume. To switch back to flannel: migrate rollback --to before-switch'

/** @throws InputError unless the plan has a trial that is judged by flows, and the run would reach it */
export function refuseUnjudged({ id, steps }: Plan, { trialFor, until }: { trialFor?: number; until?: string }): void {
  if (trialFor === undefined) return
  const ids = steps.map(({ stepId }) => stepId)
  if (!ids.includes('flows-watched') || !ids.includes(trialStep))
    throw new InputError(
      `--trial-for: plan ${id} has no trial period in which migrate compares the traffic on Cilium with the traffic recorded on flannel. Nothing was changed`,
      {
        next: '--trial-for needs a move with cilium.podCidr: keep. If an earlier release of migrate made the plan, make a new plan: migrate plan',
      },
    )
  if (until !== undefined && ids.slice(0, ids.indexOf(trialStep)).includes(stepNamed(steps, until)))
    throw new InputError(`--until ${until} stops before the trial. Nothing was changed`, {
      next: 'Leave out --until or --trial-for',
    })
}

const asks =
  (question: (state: RunState) => boolean) =>
  async ({ inventory, run }: Job): Promise<boolean> =>
    (await (await storeOf(inventory)).runs()).some(({ runId, state }) => runId === run.runId && question(state))

export const isInTrial = asks(restsInTrial)
export const canSwitchBack = asks((state) => safeWayBack(state) !== null)

/** Why the run must switch back to flannel. */
export interface SwitchBack {
  what: string
  because: string
  findings: readonly Finding[]
}

/** The flows are read at every look. A whole check sends packets to the applications, so it is made only this often. */
const checkEveryMs = 60_000

export const brokenTraffic = (findings: readonly Finding[]): SwitchBack => ({
  what: 'the check of the traffic failed in the trial on Cilium, so the run switches back to flannel',
  because: 'the check of the traffic failed on Cilium',
  findings,
})

/** The check, again and again. It gives what is broken once that has lasted from one regular check to the next, or can't recover. */
function lookout(
  { inventory }: Job,
  store: RunStore,
  reader: FactsReader<Facts>,
  known: Facts,
  before: Facts | undefined,
) {
  let [dueMs, earlier]: [number, readonly string[]] = [systemClock.nowMs() + checkEveryMs, []]
  return async (judgedFlows: JudgedFlows | null): Promise<readonly Finding[]> => {
    const isLost = judgedFlows?.flows.some(isDropped) === true
    if (!isLost && systemClock.nowMs() < dueMs) return []
    const read = await reader.read(checkReads(), 'all', known, before && { before: await withWorked(store, before) })
    const now = { ...read, ...(judgedFlows && { judgedFlows }) }
    const broken = checkTraffic(inventory, before, now, { waits: false }).filter(({ level }) => level === 'blocks')
    const keys = brokenKeys(before, now)
    const lasts = keys.some((key) => earlier.includes(key))
    ;[dueMs, earlier] = [systemClock.nowMs() + checkEveryMs, keys]
    return isLost || lasts ? broken : []
  }
}

interface Watch {
  forMs: number
  stop: AbortSignal
  /** Hears of each look that found nothing wrong. null: the flows could not be read. */
  onLook(judged: JudgedFlows | null, remainingMs: number): void
}

/**
 * Stays in the trial until a path breaks or a node joins. null: the time is over, and the run may commit.
 * @throws StoppedError when a person must decide, or has done so
 */
export async function watchTrial(job: Job, person: Person, { forMs, stop, onLook }: Watch): Promise<SwitchBack | null> {
  const { inventory, file, run } = job
  await using cluster = connect(inventory, person, 'read')
  const [store, known] = [await storeOf(inventory), parseFacts(file.facts, `the facts of run ${run.runId}`, afterStop)]
  const brokenNow = lookout(job, store, cluster.reader, known, await recordIn(store, run.runId))
  const unread = (what: string) => (error: unknown) => {
    if (!(error instanceof FailedError)) throw error
    person.note(`${what} now: ${error.message}`)
    return null
  }
  const endMs = systemClock.nowMs() + forMs
  for (;;) {
    if (!(await isInTrial(job)))
      throw new StoppedError('another command has ended the trial period on Cilium', {
        next: 'To see where the run stands: migrate status',
      })
    const judged = await readFlows(inventory, store, cluster.reader, known).catch(unread("the flows can't be read"))
    const broken = await brokenNow(judged).catch(unread("the traffic can't be tested"))
    if (broken?.length) return brokenTraffic(broken)
    const findings = newcomers(await cluster.reader.read(['kube'], [], known), inventory).filter(isBlocking)
    if (findings[0] !== undefined) {
      const what = `${findings[0].target} has joined the cluster during the trial, so the run switches back to flannel`
      return { what, because: 'a node has joined the cluster during the trial', findings }
    }
    const remainingMs = endMs - systemClock.nowMs()
    if (remainingMs <= 0) return judged === null || judged.leftOut.length > 0 ? unjudged(judged) : null
    onLook(judged, remainingMs)
    await systemClock.sleep(Math.min(everyMs, remainingMs), stop).catch(() => {
      throw new StoppedError(
        'stopped watching the trial. The pods stay on Cilium, and migrate no longer switches back to flannel if a flow breaks',
        { next: afterStop },
      )
    })
  }
}

/** Nobody is there to weigh what is not known, so the run neither commits nor switches back. */
function unjudged(judged: JudgedFlows | null): never {
  const why = judged?.leftOut.join('; ') ?? "they can't be read"
  throw new StoppedError(
    `the time of --trial-for is over, but the run did not make the switch to Cilium final, because some flows could not be checked: ${why}`,
    { next: afterStop },
  )
}
