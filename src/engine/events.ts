/** What happens in a run, in order. Plain data: `--json` prints one event a line. The run does not depend on who listens. */
import { z } from 'zod'
import type { DeepReadonly, Difference } from './json.ts'
import type { Finding, Plan, PlannedStep, Target } from './model.ts'
import { printedFindingSchema } from './records.ts'

const stepId = z.string()
const target = z.string()
const taskId = z.string()
const milliseconds = z.number().nonnegative()
const task = { stepId, target }
const ended = { ...task, durationMs: milliseconds }
const failed = { ...task, error: z.string(), inDoubt: z.boolean() }
const begun = { ...task, taskId, timeoutMs: milliseconds }

/** Where a node stands in a rollback, as it was just read. */
export type NodeRow = z.infer<typeof nodeRowSchema>
const nodeRowSchema = z.strictObject({
  name: target,
  /** Of its pods. */
  network: z.enum(['flannel', 'cilium', 'none', 'unknown']),
  k3s: z.enum(['running', 'starting', 'failing', 'stopped', 'unknown']),
  startsPods: z.enum(['yes', 'no', 'unknown']),
  toDo: z
    .string()
    .nullable()
    .describe('What to do on this node, as text for people. null means that nothing is left to do on this node.'),
})

/** By kind, what an event has as `--json` prints it. */
export const eventBodies = {
  'run-started': {
    runId: z.string(),
    planId: z.string(),
    cluster: z.string(),
    resumed: z.boolean(),
    steps: z.array(z.strictObject({ stepId, title: z.string(), phaseId: z.string(), targets: z.array(target) })),
  },
  /** `unasked`: places that did not answer. `tookOver`: an earlier process of this run had left its lock. */
  'lock-taken': { places: z.array(z.string()), unasked: z.array(z.string()), tookOver: z.boolean() },
  /** These places may still answer, and what comes next needs to know. */
  'locks-awaited': { places: z.array(z.string()) },
  /** A command on this node has not ended yet. */
  'node-awaited': { node: target, what: z.string(), waitedMs: milliseconds },
  /** The rollback goes on without these nodes. */
  'nodes-down': { nodes: z.array(z.strictObject({ name: target, error: z.string() })) },
  /** The journal's last line was incomplete, as after a power cut. It was moved to the file `asideName`. */
  'journal-mended': { line: z.int(), asideName: z.string() },
  /** An earlier release planned this run. The lists are those of RunbookChanges. */
  'release-changed': {
    from: z.string(),
    to: z.string(),
    gained: z.array(stepId),
    leftOut: z.array(stepId),
    lost: z.array(stepId),
  },
  'step-asked': { stepId },
  'step-answered': { stepId, answer: z.enum(['go', 'skip', 'stop', 'rollback']) },
  'step-started': { stepId },
  'step-skipped': { stepId, supersededBy: z.string().exactOptional() },
  /** Only in a step with waves, also in a rollback. `left`: how many targets wait for a later wave. */
  'wave-started': { stepId, targets: z.array(target), left: z.int().nonnegative() },
  /** An earlier process of the run did not finish this task. Its target is read before anything is changed. */
  'task-in-doubt': task,
  'task-started': { ...begun, summary: z.string() },
  /** TaskContext.say and TaskContext.note. `remainingMs`: once progress has moved the task's deadline. */
  'task-said': { ...task, message: z.string(), remainingMs: milliseconds.optional() },
  'task-noted': { ...task, message: z.string() },
  'task-done': ended,
  /** No change was needed. */
  'task-found-done': task,
  'task-failed': failed,
  drift: {
    ...task,
    moved: z.array(z.strictObject({ path: z.string(), before: z.json().optional(), now: z.json().optional() })),
  },
  'gate-waiting': { stepId, remainingMs: milliseconds, findings: z.array(printedFindingSchema) },
  'gate-passed': { stepId, findings: z.array(printedFindingSchema) },
  recorded: { stepId, name: z.string(), file: z.string() },
  checkpoint: { stepId },
  'rollback-started': {
    runId: z.string(),
    to: z.string().nullable(),
    steps: z.array(z.strictObject({ stepId, targets: z.array(target) })),
  },
  /** A rollback in rounds has looked at the cluster, and undoes these steps next. */
  'round-started': { title: z.string(), steps: z.array(z.strictObject({ stepId, targets: z.array(target) })) },
  'round-waiting': { what: z.string() },
  /** Its last look. */
  'nodes-seen': { nodes: z.array(nodeRowSchema), changes: z.array(z.string()) },
  'undo-started': { ...begun, how: z.string() },
  'undo-done': ended,
  'undo-failed': failed,
  'rollback-finished': { to: z.string().nullable() },
  /** The first Ctrl-C. */
  'stop-requested': {},
  stopped: { reason: z.string() },
  'run-finished': {},
}

type Bodies = typeof eventBodies
/** For zod, an empty shape allows no key beside it. */
type Body<Shape extends z.ZodRawShape> = keyof Shape extends never ? unknown : z.output<z.ZodObject<Shape>>
export type PrintedEvent = {
  [Kind in keyof Bodies]: { kind: Kind } & Body<Bodies[Kind]>
}[keyof Bodies]

/** These have more than is printed. */
type WholeEvent =
  | { kind: 'run-started'; runId: string; plan: Plan; resumed: boolean }
  | { kind: 'step-asked'; step: PlannedStep }
  | { kind: 'step-started'; step: PlannedStep }
  | { kind: 'drift'; stepId: string; target: Target; moved: readonly Difference[] }
  | { kind: 'gate-waiting'; stepId: string; remainingMs: number; findings: readonly Finding[] }
  | { kind: 'gate-passed'; stepId: string; findings: readonly Finding[] }

export type EngineEvent = WholeEvent | DeepReadonly<Exclude<PrintedEvent, { kind: WholeEvent['kind'] }>>
export type Emit = (event: EngineEvent) => void
