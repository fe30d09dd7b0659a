import { BlockedError } from '../base/errors.ts'
import type { ChangeStep, RunningWave, Target, WaveProgress, Waves } from './model.ts'
import { nextCommandText } from './next-commands.ts'
import { untilStopped } from './operator.ts'
import { type Session, stopRun } from './session.ts'
import { endOnTrouble, runTask } from './task.ts'

type Paced<Facts, World> = Pick<ChangeStep<Facts, World>, 'id' | 'title' | 'order' | 'timeoutMs'> & {
  waves?: Waves<Facts, World> | undefined
}

interface InRollback {
  /** What continues it. */
  nextCommand: string
  /** The nodes that it does without. */
  down: readonly Target[]
}

/**
 * The targets that go together, in turn: as the step's waves choose them, or else all at once or one by one. The caller ends a
 * wave before it asks for the next.
 */
export async function* wavesOf<Facts, World>(
  session: Session<Facts, World>,
  step: Paced<Facts, World>,
  start: WaveProgress,
  rollback?: InRollback,
): AsyncGenerator<RunningWave> {
  for (let progress = start; progress.left.length > 0; ) {
    const { left } = progress
    const chosen = step.waves && (await choose(session, step, step.waves, progress, rollback))
    const targets = chosen ?? (step.order === 'parallel' ? left : left.slice(0, 1))
    progress = afterWave(progress, targets)
    if (chosen) session.context.emit({ kind: 'wave-started', stepId: step.id, targets, left: progress.left.length })
    yield { targets, isLast: progress.left.length === 0 }
  }
}

export function afterWave(progress: WaveProgress, targets: readonly Target[]): WaveProgress {
  const gone = new Set(targets)
  const without = (some: readonly Target[]) => some.filter((target) => !gone.has(target))
  const left = without(progress.left)
  if (gone.size === 0 || left.length + targets.length !== progress.left.length)
    throw new Error(`the wave [${targets.join(', ')}] is not a part of what is left`)
  return { ...progress, left, begun: without(progress.begun), doneCount: progress.doneCount + targets.length }
}

async function choose<Facts, World>(
  session: Session<Facts, World>,
  { id: stepId, title, timeoutMs }: Paced<Facts, World>,
  waves: Waves<Facts, World>,
  progress: WaveProgress,
  rollback: InRollback | undefined,
): Promise<readonly Target[]> {
  const nextCommand = rollback?.nextCommand ?? nextCommandText(session.state())
  const down = rollback?.down ?? []
  const { world, interrupts } = session.context
  // What the wait says stands with the first target that waits.
  const [target = ''] = progress.left
  let chosen: readonly Target[] = []
  const trouble = await runTask(session, { stepId, target, timeoutMs, down }, async (task) => {
    // No task is running, so the first Ctrl-C ends the wait at once.
    const signal = AbortSignal.any([task.signal, interrupts.stop])
    chosen = await untilStopped(interrupts.stop, () => waves.next(world, progress, { ...task, signal }))
  })
  if (interrupts.stop.aborted) {
    const reason = `${progress.isRollback ? 'rollback ' : ''}stopped during: ${title}`
    await stopRun(session, reason, stepId, progress.isRollback ? nextCommand : undefined)
  }
  if (trouble === null) return chosen
  if (trouble.kind === 'failed' && trouble.error instanceof BlockedError) {
    const { message, context } = trouble.error
    await session.journal.append({
      kind: 'stopped',
      reason: `blocked: the check between two waves of nodes in "${title}" failed`,
    })
    throw new BlockedError(`${title}: ${message}`, { ...context, step: stepId, nextCommand })
  }
  await endOnTrouble(
    session,
    stepId,
    `the check between two waves of nodes in "${title}"`,
    [{ target, trouble }],
    nextCommand,
  )
  return chosen
}
