/** The rollback of a run that has no goal of its own: the last step first. A failure ends it. */
import { FailedError } from '../base/errors.ts'
import { ifGoneForGood } from './lock.ts'
import type { Target } from './model.ts'
import type { Down } from './rounds-model.ts'
import { changeStep, lockTargets, type Session, stopRun } from './session.ts'
import { isInForce } from './state.ts'
import { endOnTrouble } from './task.ts'
import { type RollbackStep, targetsOf, undoWave, undoWaves } from './undo.ts'

const acts = (session: Session, { stepId }: RollbackStep): boolean =>
  'run' in changeStep(session, stepId).operation.undo

/** What can be undone while these nodes are down: see `UndoWhileDown`. */
function possibleSteps(session: Session, steps: readonly RollbackStep[], down: Target[]) {
  const possible: RollbackStep[] = []
  for (const step of steps) {
    const intents = step.intents.filter(({ target }) => !down.includes(target))
    // Another step that undoes a lost one knows its operation, but not its place.
    const own = session.steps.has(step.stepId) ? changeStep(session, step.stepId).undoWhileDown : undefined
    const rule = down.length > 0 && acts(session, step) ? own : 'goes-on'
    if (rule === undefined || (rule === 'all-or-none' && intents.length < step.intents.length)) break
    if (rule !== 'waits' && intents.length > 0) possible.push({ ...step, intents })
  }
  return possible
}

const whenBack = (down: readonly Target[], command: string): string =>
  `When ${down.join(', ')} ${down.length === 1 ? 'answers' : 'answer'} again: ${command}. ${ifGoneForGood}`

/** @param begin is not called if the rollback can undo nothing, so that the run can still go either way */
export async function inReverseOrder(
  session: Session,
  steps: readonly RollbackStep[],
  silent: Down,
  nextCommand: string,
  begin: () => Promise<void>,
): Promise<void> {
  const { emit, interrupts } = session.context
  const names = [...silent.keys()]
  const possible = possibleSteps(session, steps, names)
  const acting = (some: readonly RollbackStep[]) => some.filter((step) => acts(session, step))
  if (session.state().direction === 'forward' && acting(steps).length > 0 && acting(possible).length === 0) {
    const reason = `Nothing was rolled back, because ${names.join(', ')} would come back in a state that does not match the other nodes`
    throw new FailedError([...[...silent].map(([name, why]) => `${name} does not answer: ${why}`), reason].join('\n'), {
      next: whenBack(names, nextCommand),
    })
  }
  await begin()
  if (names.length > 0) emit({ kind: 'nodes-down', nodes: [...silent].map(([name, error]) => ({ name, error })) })
  for (const { stepId, title, intents } of possible) {
    await lockTargets(session, targetsOf(intents))
    const down = session.locks.unlocked
    const copesWithDown = changeStep(session, stepId).undoWhileDown !== undefined
    for await (const wave of undoWaves(session, stepId, targetsOf(intents), { nextCommand, down })) {
      const troubles = await undoWave(session, { stepId, wave, down, copesWithDown })
      await endOnTrouble(session, stepId, `undo of "${title}"`, troubles, nextCommand)
      if (interrupts.stop.aborted) await stopRun(session, `rollback stopped during: ${title}`, stepId, nextCommand)
    }
  }
  const left = steps.filter(({ stepId }) => isInForce(session.state(), stepId))
  if (left[0] === undefined) return
  const ids = (acting(left).length > 0 ? acting(left) : left).map(({ stepId }) => stepId)
  const reason = `the rest of the rollback waits for ${names.join(', ')}. These steps are not undone everywhere: ${ids.join(', ')}`
  await stopRun(session, reason, left[0].stepId, whenBack(names, nextCommand))
}
