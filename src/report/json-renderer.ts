import { z } from 'zod'
import { printedJson } from '../base/visible.ts'
import type { EngineEvent } from '../engine/operator.ts'
import { printedFindingSchema } from '../engine/records.ts'
import { otherId } from '../model/steps/finding.ts'
import type { Now, Renderer } from './renderer.ts'

const stepId = z.string()
const target = z.string()
const taskId = z.string()
const milliseconds = z.number().nonnegative()
const task = { stepId, target }
const ended = { ...task, durationMs: milliseconds }
const failed = { ...task, error: z.string(), inDoubt: z.boolean() }
const begun = { ...task, taskId, timeoutMs: milliseconds }

export const nodeRowSchema = z.strictObject({
  name: target,
  network: z.enum(['flannel', 'cilium', 'none', 'unknown']),
  k3s: z.enum(['running', 'starting', 'failing', 'stopped', 'unknown']),
  startsPods: z.enum(['yes', 'no', 'unknown']),
  toDo: z
    .string()
    .nullable()
    .describe('What to do on this node, as text for people. null means that nothing is left to do on this node.'),
})

const bodies = {
  'run-started': {
    runId: z.string(),
    planId: z.string(),
    cluster: z.string(),
    resumed: z.boolean(),
    steps: z.array(z.strictObject({ stepId, title: z.string(), phaseId: z.string(), targets: z.array(target) })),
  },
  'lock-taken': { places: z.array(z.string()), unasked: z.array(z.string()), tookOver: z.boolean() },
  'locks-awaited': { places: z.array(z.string()) },
  'node-awaited': { node: target, what: z.string(), waitedMs: milliseconds },
  'nodes-down': { nodes: z.array(z.strictObject({ name: target, error: z.string() })) },
  'journal-mended': { line: z.int(), asideName: z.string() },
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
  'wave-started': { stepId, targets: z.array(target), left: z.int().nonnegative() },
  'task-in-doubt': task,
  'task-started': { ...begun, summary: z.string() },
  'task-said': { ...task, message: z.string(), remainingMs: milliseconds.optional() },
  'task-noted': { ...task, message: z.string() },
  'task-done': ended,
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
  'round-started': { title: z.string(), steps: z.array(z.strictObject({ stepId, targets: z.array(target) })) },
  'round-waiting': { what: z.string() },
  'nodes-seen': { nodes: z.array(nodeRowSchema), changes: z.array(z.string()) },
  'undo-started': { ...begun, how: z.string() },
  'undo-done': ended,
  'undo-failed': failed,
  'rollback-finished': { to: z.string().nullable() },
  'stop-requested': {},
  stopped: { reason: z.string() },
  'run-finished': {},
} satisfies Record<EngineEvent['kind'], z.core.$ZodLooseShape>

export const eventKinds = Object.keys(bodies) as EngineEvent['kind'][]

/** One line of `--json` for each `kind` of event. Diffs are in the plan, not here. */
export function eventLineSchema(kind: EngineEvent['kind']): z.ZodType {
  return z.strictObject({ time: z.iso.datetime(), kind: z.literal(kind), ...bodies[kind] })
}

/** Steps are named by their ids. Their content is in the plan: `migrate plan --json`. */
function lean(event: EngineEvent): object {
  switch (event.kind) {
    case 'run-started': {
      const { kind, runId, resumed, plan } = event
      const steps = plan.steps.map(({ stepId: id, title, phaseId, tasks }) => ({
        stepId: id,
        title,
        phaseId,
        targets: tasks.map((planned) => planned.target),
      }))
      return { kind, runId, planId: plan.id, cluster: plan.cluster, resumed, steps }
    }
    case 'step-asked':
    case 'step-started':
      return { kind: event.kind, stepId: event.step.stepId }
    case 'gate-waiting':
    case 'gate-passed':
      // A person's runbook may make findings without ids, and a line that its schema refuses would end the run.
      return { ...event, findings: event.findings.map((finding) => ({ id: otherId, ...finding })) }
    default:
      return event
  }
}

type Bodies = typeof bodies

/** What happens in a run, as one line of `--json`. Later releases may add kinds and keys. */
export type RunEvent = {
  [Kind in keyof Bodies]: { time: string; kind: Kind } & z.output<z.ZodObject<Bodies[Kind]>>
}[keyof Bodies]

const lineOf = (event: EngineEvent, nowMs: number): string =>
  printedJson({ time: new Date(nowMs).toISOString(), ...lean(event) })

export const eventLine = (event: EngineEvent, nowMs: number): RunEvent => JSON.parse(lineOf(event, nowMs))

/** One event per line. Each is checked against its schema before it is written. */
export function jsonRenderer(write: (text: string) => void, now: Now): Renderer {
  return {
    handle(event) {
      // Parsed again, so the check sees exactly what is written.
      const line = lineOf(event, now())
      eventLineSchema(event.kind).parse(JSON.parse(line))
      write(line)
    },
  }
}
