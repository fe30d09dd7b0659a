/** The tasks of a wave wait for the same things. Each would read the whole API for itself, again and again. */
import type { RunningWave, TaskContext } from '../../engine/model.ts'
import type { World } from './world.ts'

interface Reads {
  /** Resolves when the next read may begin. */
  rested: Promise<unknown>
  /** It has not begun, so its answer is new to every task that asks until then. */
  next?: Promise<unknown> | undefined
}

const readsOfWaves = new WeakMap<RunningWave, Map<string, Reads>>()

/** After a read, the API rests for as long as that took, within these bounds. */
const restMs = { least: 200, most: 5_000 }

export const hasCompany = ({ wave }: TaskContext): boolean => (wave?.targets.length ?? 1) > 1

/**
 * One `read` for all tasks of the wave that ask at about the same time. It begins after each of them has asked, so a task sees what
 * it has written.
 * @param key the same for reads that give the same
 */
export function readTogether<Answer>(
  { clock }: Pick<World, 'clock'>,
  task: TaskContext,
  key: string,
  read: () => Promise<Answer>,
): Promise<Answer> {
  if (task.wave === undefined || !hasCompany(task)) return read()
  const reads = readsOfWaves.getOrInsert(task.wave, new Map()).getOrInsert(key, { rested: Promise.resolve() })
  reads.next ??= reads.rested.then(() => {
    const beganMs = clock.nowMs()
    const answer = read()
    const rest = () => clock.sleep(Math.min(restMs.most, Math.max(restMs.least, clock.nowMs() - beganMs)))
    Object.assign(reads, { next: undefined, rested: answer.then(rest, rest) })
    return answer
  })
  return reads.next as Promise<Answer>
}

/** The world of a task whose looks are for the whole wave: at the API, or at the servers. */
export const together = (world: World, task: TaskContext): World => ({
  ...world,
  look: (families, nodes) => readTogether(world, task, `${families} of ${nodes}`, () => world.look(families, nodes)),
})
