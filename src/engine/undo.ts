/** Undoes the changes of one step, with a journal record before each. */

import { allEnded } from './all-ended.ts'
import { faultPoint } from './fault-point.ts'
import type { RunningWave, Target, TaskContext } from './model.ts'
import { WorseError } from './operator.ts'
import { changeStep, type Session } from './session.ts'
import { type IntentState, notUndone } from './state.ts'
import { newTask, recordTrouble, runTask, type Task, type TaskTrouble, type Trouble } from './task.ts'
import { type InRollback, wavesOf } from './waves.ts'

/** What a rollback undoes of one step. */
export interface RollbackStep {
  stepId: string
  title: string
  /** The latest first. */
  intents: readonly IntentState[]
}

export const targetsOf = (intents: readonly IntentState[]): Target[] => [...new Set(intents.map((one) => one.target))]

export const titleOf = ({ context }: Session, stepId: string): string =>
  context.plan.steps.find((step) => step.stepId === stepId)?.title ?? stepId

/** The targets of a step that are undone together, in turn. */
export function undoWaves(
  session: Session,
  stepId: string,
  left: readonly Target[],
  rollback: InRollback,
): AsyncGenerator<RunningWave> {
  const { operation, waves, timeoutMs, order } = changeStep(session, stepId)
  const title = titleOf(session, stepId)
  const tasks = [...(session.state().steps.get(stepId)?.tasks.values() ?? [])]
  const begun = targetsOf(
    tasks.flatMap(notUndone).filter(({ undo, target }) => undo !== 'none' && left.includes(target)),
  )
  const start = { left, begun, doneCount: tasks.filter(({ status }) => status === 'undone').length, isRollback: true }
  const paced = { id: stepId, title, order, timeoutMs, waves: operation.actsOnlyOnRollback && waves }
  return wavesOf(session, paced, start, rollback)
}

type Undoing = Required<Pick<Task, 'stepId' | 'wave' | 'down' | 'copesWithDown'>> &
  Pick<TaskContext, 'patienceMs' | 'recheck'>

/** Undoes a step on the targets of a wave. A target on which it is undone already gets its last undo again. */
export async function undoWave(session: Session, how: Undoing): Promise<TaskTrouble[]> {
  const undoTarget = async (target: Target): Promise<TaskTrouble[]> => {
    const { intents = [] } = session.state().steps.get(how.stepId)?.tasks.get(target) ?? {}
    const open = notUndone({ intents }).toReversed()
    const own = open.length > 0 ? open : intents.slice(-1)
    for (const intent of own) {
      if (session.context.interrupts.stop.aborted) return []
      const trouble = await undoIntent(session, how, intent, intent === own.at(-1))
      if (trouble !== null) return [{ target, trouble }]
    }
    return []
  }
  return (await allEnded(how.wave.targets.map(undoTarget))).flat()
}

/** For a change that is gone, although its own undo never ran. */
export async function countAsUndone(session: Session, { stepId, target, seq }: IntentState) {
  const about = { ...newTask(session, stepId, target), intent: seq }
  await session.journal.append({ kind: 'undo-intent', ...about })
  await session.journal.append({ kind: 'undone', ...about })
}

/**
 * Returns what went wrong, after it was written to the journal.
 * @param isLast no other change of its step is left on its target
 */
async function undoIntent(
  session: Session,
  { wave, down, copesWithDown, stepId, ...ofRound }: Undoing,
  intent: IntentState,
  isLast: boolean,
): Promise<Trouble | null> {
  const { context, journal } = session
  const { target, change } = intent
  const { operation, timeoutMs } = changeStep(session, stepId)
  const { undo } = operation
  // The rollback has refused the last one before it began.
  const how = 'how' in undo ? undo.how : 'notNeeded' in undo ? undo.notNeeded : undo.impossible
  const about = { ...newTask(session, stepId, target), intent: intent.seq }
  await journal.append({ kind: 'undo-intent', ...about })
  context.emit({ kind: 'undo-started', stepId, target, taskId: about.taskId, how, timeoutMs })
  const startedMs = context.clock.nowMs()
  const trouble = await runTask(session, { stepId, target, wave, timeoutMs, down, copesWithDown }, async (given) => {
    const task = { ...given, ...ofRound }
    faultPoint('task.beforeUndo', stepId)
    if ('run' in undo) await undo.run(context.world, target, change, task)
    if ('run' in undo && isLast) await undo.verify?.(context.world, target, change, task)
    faultPoint('task.afterUndo', stepId)
  })
  const worse = trouble?.kind === 'failed' && trouble.error instanceof WorseError && trouble.error
  if (worse) session.worse.set(stepId, worse)
  if (trouble === null) session.worse.delete(stepId)
  if (trouble === null || worse) {
    await journal.append({ kind: 'undone', ...about })
    context.emit({ kind: 'undo-done', stepId, target, durationMs: context.clock.nowMs() - startedMs })
    return null
  }
  await recordTrouble(session, 'undo-failed', about, trouble)
  return trouble
}
