import type { Json } from '../../engine/json.ts'
import type { Operation, Target, TaskContext } from '../../engine/model.ts'
import type { Facts } from '../facts/facts.ts'
import type { World } from './world.ts'

/**
 * An operation that does nothing when the run goes forward, and something when it is rolled back. A rollback undoes the
 * steps in reverse order, so what must happen late in a rollback is a step early in the run.
 */
export function onRollback<Note extends Json = null>(part: {
  name: string
  reads?: readonly string[]
  /** What the rollback must know of the time before the run. Kept in the journal. */
  note?(facts: Facts, target: Target): Note
  how: string
  run(world: World, target: Target, note: Note, task: TaskContext): Promise<void>
}): Operation<Facts, World, undefined, { remember: Note }> & { actsOnlyOnRollback: true } {
  return {
    name: part.name,
    reads: part.reads ?? [],
    actsOnlyOnRollback: true,
    diff: (facts, target) => ({ remember: part.note ? part.note(facts, target) : (null as Note) }),
    predict: (facts) => facts,
    fingerprint: () => part.name,
    render: () => ({ summary: 'nothing now; this step acts only on rollback' }),
    apply: async () => {},
    verify: async () => {},
    undo: { how: part.how, run: (world, target, change, task) => part.run(world, target, change.remember, task) },
  }
}

/** Whether a change in a plan or a journal is of such an operation. Every release has stored them in this form. */
export const isRollbackNote = (change: unknown): boolean => Object.keys(Object(change)).join() === 'remember'
