/** Undoes one leg of a rollback, and decides what follows where that can't be had. */
import { BlockedError, MigrateError, messageOf } from '../base/errors.ts'
import { faultPoint } from './fault-point.ts'
import { CLUSTER, type RunningWave, type Target } from './model.ts'
import { StoppedError } from './operator.ts'
import { changeStep, lockTargets, type Session, stopRun } from './session.ts'
import { type IntentState, nextUndoTaskId, notUndone } from './state.ts'
import { allEnded, endOnTrouble, note, runTask, type TaskTrouble, type Trouble } from './task.ts'
import { wavesOf } from './waves.ts'
import { type Undoing, withoutNodes } from './way-back.ts'

/** What a rollback has met so far. */
export interface Course {
  /** The command that continues it. */
  readonly command: string
  /** The nodes that it goes on without: those that are down, and those that a leg has held. */
  readonly behind: Set<Target>
  /** Why changes stay, by step and target. */
  readonly stuck: Map<string, string>
  /** The operator has agreed to go on without something, and is not asked again. */
  hasAgreed: boolean
}

export const stuckKey = ({ stepId, target }: Pick<IntentState, 'stepId' | 'target'>): string => `${stepId} ${target}`

export const targetsOf = (intents: readonly IntentState[]): Target[] => [
  ...new Set(intents.map(({ target }) => target)),
]

/** @returns false if the rollback must end before this leg, because of the nodes that are behind */
export async function undoLeg<Facts, World>(
  session: Session<Facts, World>,
  course: Course,
  leg: Undoing,
): Promise<boolean> {
  if (leg.isCovered) {
    for (const intent of leg.intents) await countAsUndone(session, intent)
    return true
  }
  const behind = [...course.behind]
  const possible = withoutNodes(leg, behind)
  if (possible === null) return false
  const out = leg.intents.filter((intent) => !possible.includes(intent))
  if (leg.ifStuck === 'passes') for (const intent of out) await countAsUndone(session, intent)
  if (out.length > 0) await agree(session, course, leg, behind)
  await lockTargets(session, targetsOf(possible))
  const troubles = await undoInWaves(session, course, leg, possible)
  if (leg.needsOne && !isOneThrough(session, leg.stepId)) {
    await endOnTrouble(session, leg.stepId, whatOf(session, leg), troubles, course.command)
    return false
  }
  if (troubles.length === 0) return true
  const reasons = troubles.map(({ target, trouble }) => ({
    name: target,
    error: trouble.kind === 'abandoned' ? 'stopped' : messageOf(trouble.error),
  }))
  for (const { name, error } of reasons) course.stuck.set(stuckKey({ stepId: leg.stepId, target: name }), error)
  await agree(
    session,
    course,
    leg,
    reasons.map(({ name }) => name),
  )
  if (leg.ifStuck === 'holds-node') hold(session, course, reasons)
  return true
}

function hold<Facts, World>(
  { context }: Session<Facts, World>,
  { behind }: Course,
  nodes: readonly { name: Target; error: string }[],
): void {
  const held = nodes.filter(({ name }) => name !== CLUSTER && !behind.has(name))
  for (const { name } of held) behind.add(name)
  if (held.length > 0) context.emit({ kind: 'nodes-down', nodes: held })
}

const isOneThrough = <Facts, World>({ state }: Session<Facts, World>, stepId: string): boolean =>
  [...(state().steps.get(stepId)?.tasks.values() ?? [])].some((task) => notUndone(task).length === 0)

const titleOf = <Facts, World>({ context }: Session<Facts, World>, { stepId }: Undoing): string =>
  context.plan.steps.find((step) => step.stepId === stepId)?.title ?? stepId

const whatOf = <Facts, World>(session: Session<Facts, World>, leg: Undoing): string =>
  `undo of "${titleOf(session, leg)}"`

/** Says what it costs to go on without these targets, and asks, once in a rollback. */
async function agree<Facts, World>(
  session: Session<Facts, World>,
  course: Course,
  { stepId, costs }: Undoing,
  targets: readonly Target[],
): Promise<void> {
  if (costs === undefined) return
  const cost = costs(targets)
  if (!course.hasAgreed && (await session.context.operator.goOnWithout?.(cost)) === false)
    await stopRun(session, `rollback stopped at ${stepId}, as asked`, stepId, course.command)
  course.hasAgreed = true
  await note(session, { stepId, target: CLUSTER }, `costs ${cost}`, cost)
}

/** @returns the troubles that the rollback may go on after */
async function undoInWaves<Facts, World>(
  session: Session<Facts, World>,
  course: Course,
  leg: Undoing,
  intents: readonly IntentState[],
): Promise<TaskTrouble[]> {
  const { stepId } = leg
  const { stop } = session.context.interrupts
  const byTarget = Map.groupBy(intents, ({ target }) => target)
  const undoTarget = async (target: Target, wave: RunningWave, down: Target[]): Promise<TaskTrouble[]> => {
    const own = byTarget.get(target) ?? []
    for (const intent of own) {
      if (stop.aborted) return []
      const trouble = await undoIntent(session, course, leg, intent, { isLast: intent === own.at(-1), wave, down })
      if (trouble !== null) return [{ target, trouble }]
    }
    return []
  }
  const { operation, waves, timeoutMs } = changeStep(session, stepId)
  const { order = 'serial' } = session.context.plan.steps.find((step) => step.stepId === stepId) ?? {}
  const title = titleOf(session, leg)
  const paced = { id: stepId, title, order, timeoutMs, waves: operation.actsOnlyOnRollback && waves }
  const tasks = [...(session.state().steps.get(stepId)?.tasks.values() ?? [])]
  const start = {
    left: [...byTarget.keys()],
    begun: targetsOf(intents.filter(({ undo }) => undo !== 'none')),
    doneCount: tasks.filter(({ status }) => status === 'undone').length,
    isRollback: true,
  }
  const troubles: TaskTrouble[] = []
  // A node that is stuck in one wave counts as down in the next.
  const down = () => [
    ...new Set([...session.locks.unlocked, ...course.behind, ...troubles.map(({ target }) => target)]),
  ]
  for await (const wave of wavesOf(session, paced, start, { nextCommand: course.command, down })) {
    const ended = (await allEnded(wave.targets.map((target) => undoTarget(target, wave, down())))).flat()
    for (const { trouble } of ended)
      if (trouble.kind === 'failed' && trouble.error instanceof StoppedError)
        await stopRun(session, trouble.error.message, stepId, `${trouble.error.context.next}: ${course.command}`)
    if (leg.ifStuck === undefined || !ended.every(({ trouble }) => isStuck(trouble)))
      await endOnTrouble(session, stepId, whatOf(session, leg), ended, course.command)
    if (stop.aborted) await stopRun(session, `rollback stopped during: ${title}`, stepId, course.command)
    troubles.push(...ended)
  }
  return troubles
}

/** A second Ctrl-C, a wrong host key and a bug are no reasons to go on without something. */
const isStuck = (trouble: Trouble): boolean =>
  trouble.kind !== 'abandoned' && trouble.error instanceof MigrateError && !(trouble.error instanceof BlockedError)

const aboutUndo = (intent: IntentState) => ({
  taskId: nextUndoTaskId(intent),
  stepId: intent.stepId,
  target: intent.target,
  intent: intent.seq,
})

async function countAsUndone<Facts, World>({ journal }: Session<Facts, World>, intent: IntentState): Promise<void> {
  await journal.append({ kind: 'undo-intent', ...aboutUndo(intent) })
  await journal.append({ kind: 'undone', ...aboutUndo(intent) })
}

/**
 * Undoes the change that the journal holds. Returns what went wrong, after it was written to the journal.
 * @param place.isLast no other change of its step is left on its target
 */
async function undoIntent<Facts, World>(
  session: Session<Facts, World>,
  course: Course,
  { ifStuck, patienceMs, whileDown, needsRoom }: Undoing,
  intent: IntentState,
  { isLast, wave, down }: { isLast: boolean; wave: RunningWave; down: readonly Target[] },
): Promise<Trouble | null> {
  const { context, journal } = session
  const { stepId, target, change } = intent
  const { operation, timeoutMs } = changeStep(session, stepId)
  const { undo } = operation
  // The rollback has refused the last one before it began.
  const how = 'how' in undo ? undo.how : 'notNeeded' in undo ? undo.notNeeded : undo.impossible
  const about = aboutUndo(intent)
  await journal.append({ kind: 'undo-intent', ...about })
  context.emit({ kind: 'undo-started', stepId, target, taskId: about.taskId, how, timeoutMs })
  const startedMs = context.clock.nowMs()
  const limits = { timeoutMs, down, copesWithDown: whileDown !== undefined }
  const trouble = await runTask(session, { stepId, target, wave, ...limits }, async (given) => {
    const leaveBehind = (name: Target, error: string) => hold(session, course, [{ name, error }])
    const task = { ...given, leaveBehind, ...(patienceMs !== undefined && { patienceMs }) }
    faultPoint('task.beforeUndo', stepId)
    const attempt = async () => {
      if ('run' in undo) await undo.run(context.world, target, change, task)
      if ('run' in undo && isLast) await undo.verify?.(context.world, target, change, task)
    }
    await attempt().catch(async (error: unknown) => {
      const mayBeFull = needsRoom && error instanceof MigrateError && !task.signal.aborted
      if (!mayBeFull || !(await context.makeRoom?.(context.world, target, task).catch(() => false))) throw error
      await attempt()
    })
    faultPoint('task.afterUndo', stepId)
  })
  if (trouble?.kind === 'abandoned') return trouble
  if (trouble !== null && !(ifStuck === 'passes' && isStuck(trouble))) {
    const failure = { error: messageOf(trouble.error), inDoubt: trouble.kind === 'in-doubt' }
    await journal.append({ kind: 'undo-failed', ...about, ...failure })
    context.emit({ kind: 'undo-failed', stepId, target, ...failure })
    return trouble
  }
  if (trouble !== null) {
    const message = `the rollback can do without ${stepId} on ${target}, which failed: ${messageOf(trouble.error)}`
    await note(session, { stepId, target }, `passed ${about.taskId}`, message)
  }
  await journal.append({ kind: 'undone', ...about })
  context.emit({ kind: 'undo-done', stepId, target, durationMs: context.clock.nowMs() - startedMs })
  return null
}
