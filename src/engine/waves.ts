import { checkWithin } from './check-within.ts'
import type { ChangeStep, RunningWave, Target, WaveProgress, Waves } from './model.ts'
import type { Session } from './session.ts'

type Paced = Pick<ChangeStep, 'id' | 'title' | 'order' | 'timeoutMs'> & {
  waves?: Waves | undefined
}

export interface InRollback {
  /** What continues it. */
  nextCommand: string
  /** The nodes that it does without. */
  down: readonly Target[]
}

/**
 * The targets that go together, in turn: as the step's waves choose them, or else all at once or one by one. The caller ends a
 * wave before it asks for the next.
 */
export async function* wavesOf(
  session: Session,
  step: Paced,
  start: WaveProgress,
  rollback?: InRollback,
): AsyncGenerator<RunningWave> {
  for (let progress = start; progress.left.length > 0;) {
    const { left } = progress
    const chosen = step.waves && (await choose(session, step, step.waves, progress, rollback))
    const targets = chosen ?? (step.order === 'parallel' ? left : left.slice(0, 1))
    progress = afterWave(progress, targets)
    if (chosen) session.context.emit({ kind: 'wave-started', stepId: step.id, targets, left: progress.left.length })
    yield { targets, isLast: progress.left.length === 0 }
  }
}

function afterWave(progress: WaveProgress, targets: readonly Target[]): WaveProgress {
  const gone = new Set(targets)
  const without = (some: readonly Target[]) => some.filter((target) => !gone.has(target))
  const left = without(progress.left)
  if (gone.size === 0 || left.length + targets.length !== progress.left.length)
    throw new Error(`the wave [${targets.join(', ')}] is not a part of what is left`)
  return {
    ...progress,
    left,
    begun: without(progress.begun),
    last: targets,
    doneCount: progress.doneCount + targets.length,
  }
}

async function choose(
  session: Session,
  { id: stepId, title, timeoutMs }: Paced,
  waves: Waves,
  progress: WaveProgress,
  rollback: InRollback | undefined,
): Promise<readonly Target[]> {
  const { world } = session.context
  // What the wait says stands with the first target that waits.
  const [target = ''] = progress.left
  const wait = { stepId, title, target, timeoutMs, what: 'the check between two waves of nodes', ...rollback }
  return await checkWithin(session, wait, (task) => waves.next(world, progress, task))
}
