/** An unfinished run may stand for weeks. So when it stops by itself, it lets go of what it holds back: see `whenStopped`. */
import { nullIfFailed } from '../base/errors.ts'
import { makeChange } from './change-step.ts'
import { type ChangeStep, CLUSTER, type PlannedStep } from './model.ts'
import type { Session } from './session.ts'
import { isInForce } from './state.ts'

/** A failure here must not hide why the run has stopped. The journal shows what is still held back. */
export async function letGo(session: Session): Promise<void> {
  const { context, steps, state } = session
  const { finished, direction, isTakenOver } = state()
  if (finished !== null || direction !== 'forward' || isTakenOver || context.interrupts.abort.aborted) return
  for (const [at, { stepId }] of context.plan.steps.entries()) {
    const step = steps.get(stepId)
    if (step?.kind !== 'change' || step.whenStopped === undefined || !isInForce(state(), stepId)) continue
    await letGoOf(session, step, openSteps(session, context.plan.steps.slice(at + 1))).catch(nullIfFailed)
  }
}

function openSteps({ steps, state }: Session, later: readonly PlannedStep[]) {
  const now = state()
  const isStageEnd = ({ stage, stepId, phaseId }: PlannedStep) =>
    stage !== undefined && stepId === phaseId && now.checkpoints.includes(stepId)
  return later.slice(later.findLastIndex(isStageEnd) + 1).filter(({ stepId }) => {
    const step = steps.get(stepId)
    return isInForce(now, stepId) && !(step?.kind === 'change' && step.operation.actsOnlyOnRollback)
  })
}

async function letGoOf(session: Session, step: ChangeStep, open: readonly PlannedStep[]): Promise<void> {
  const { context, journal, locks } = session
  const { reads } = step.operation
  session.facts = await context.reader.read(reads, [CLUSTER], session.facts)
  const change = context.reader.problem(session.facts, reads) === null ? step.whenStopped?.(session.facts, open) : null
  if (!change) return
  await locks.mustHold()
  const { stopped } = session.state()
  // Before the change, in case the process dies in it. After it too, because its record closes the task.
  const reopened = { kind: 'reopened', stepId: step.id, target: CLUSTER } as const
  await journal.append(reopened)
  await makeChange(session, step, { target: CLUSTER, change }, { targets: [CLUSTER], isLast: true })
  await journal.append(reopened)
  if (stopped !== null) await journal.append({ kind: 'stopped', reason: stopped })
}
