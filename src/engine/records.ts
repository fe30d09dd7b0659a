import { z } from 'zod'
import { parsedJson } from './json.ts'
import { stepIdPattern } from './model.ts'
import { changeSchema, findingSchema, sha256Schema, undoSchema } from './plan.ts'

const stepId = z.string().regex(stepIdPattern, 'expected the id of a step, such as stop-k3s')
const target = z.string()
const taskId = z.string()
/** Relative to the run's folder. */
const recordFile = z.string().regex(/^records\/[A-Za-z0-9][\w.-]*\.json$/, 'expected records/NAME.json')
/** `seq` of the intent that a later record belongs to. */
const intent = z.int().nonnegative()

/** How a change or its undo has failed. `inDoubt`: it is not known how the task ended. */
const failure = { taskId, stepId, target, intent, error: z.string(), inDoubt: z.boolean() }

/** A process says in its first record how it writes. One journal can have lines of several releases. */
const writer = { format: z.int().positive().exactOptional(), toolVersion: z.string().exactOptional() }

/** What a check found to be wrong. Absent: no check has failed, or an earlier release wrote the record. */
const failed = z.array(findingSchema).exactOptional()

/** A Finding as `--json` prints it. */
export const printedFindingSchema = findingSchema.omit({ id: true }).extend({
  id: z.string().describe('Names the check. The id stays the same in later releases; the title may change.'),
})

/** Every kind of record in a journal. The state of a run follows from these records alone (state.ts). */
const recordSchema = z.discriminatedUnion('kind', [
  z.strictObject({
    kind: z.literal('run-started'),
    runId: z.string(),
    planId: z.string(),
    /** digestOf(plan): a resume with another plan is refused. */
    planDigest: sha256Schema,
    runbook: z.string(),
    params: parsedJson,
    operator: z.string(),
    ...writer,
  }),
  z.strictObject({ kind: z.literal('resumed'), operator: z.string(), ...writer }),
  z.strictObject({
    kind: z.literal('lock-taken'),
    nonce: z.string(),
    places: z.array(z.string()),
    /** Places that did not answer, and may be unreachable when a run begins. */
    unasked: z.array(z.string()),
    /** Nonce of a lock that an earlier process of this run left. */
    tookOver: z.string().optional(),
  }),
  z.strictObject({ kind: z.literal('lock-broken'), nonce: z.string(), runId: z.string(), user: z.string() }),
  z.strictObject({ kind: z.literal('phase-started'), phaseId: z.string() }),
  z.strictObject({ kind: z.literal('step-started'), stepId }),
  /** Written before a target is changed. `change` holds everything that undo needs. */
  z.strictObject({ kind: z.literal('intent'), taskId, stepId, target, change: changeSchema, undo: undoSchema }),
  z.strictObject({ kind: z.literal('done'), taskId, stepId, target, intent }),
  z.strictObject({ kind: z.literal('failed'), ...failure }),
  /**
   * The facts show that no change is needed. With `intent`: an unfinished task of this run turned out to be complete.
   */
  z.strictObject({ kind: z.literal('found-done'), stepId, target, intent: intent.optional() }),
  /** A gate blocks on what this step should have done: a resume runs it again. */
  z.strictObject({ kind: z.literal('reopened'), stepId, target }),
  /** TaskContext.note: something that happened beside the step, such as a guard that fired. One record a key. */
  z.strictObject({ kind: z.literal('noted'), stepId, target, key: z.string(), message: z.string() }),
  z.strictObject({ kind: z.literal('skipped'), stepId, by: z.string() }),
  z.strictObject({
    kind: z.literal('drift'),
    stepId,
    target,
    what: z.array(z.strictObject({ path: z.string(), before: parsedJson.optional(), now: parsedJson.optional() })),
    answer: z.enum(['accept', 'stop']),
  }),
  z.strictObject({ kind: z.literal('recorded'), stepId, name: z.string(), file: recordFile, sha256: sha256Schema }),
  z.strictObject({ kind: z.literal('gate-passed'), stepId, findings: z.array(findingSchema) }),
  z.strictObject({ kind: z.literal('checkpoint'), stepId }),
  z.strictObject({ kind: z.literal('stop-requested') }),
  z.strictObject({
    kind: z.literal('stopped'),
    reason: z.string(),
    findings: failed,
    /** When a gate first found a blocker. The time until this record went into waiting and confirming. */
    firstFailed: z.iso.datetime().exactOptional(),
  }),
  z.strictObject({ kind: z.literal('run-finished') }),
  /** `to`: the checkpoint to keep. null: everything is undone. */
  z.strictObject({
    kind: z.literal('rollback-started'),
    to: z.string().nullable(),
    operator: z.string(),
    /** The later runs that this rollback undoes too, the oldest first. */
    later: z.array(z.string()).exactOptional(),
  }),
  z.strictObject({ kind: z.literal('undo-intent'), taskId, stepId, target, intent }),
  z.strictObject({ kind: z.literal('undone'), taskId, stepId, target, intent }),
  z.strictObject({ kind: z.literal('undo-failed'), ...failure }),
  z.strictObject({ kind: z.literal('rollback-finished'), to: z.string().nullable(), findings: failed }),
])
export type JournalRecord = z.infer<typeof recordSchema>

/** What each line holds besides its record: its number from 0, the time, and the SHA-256 of the line before. */
const envelope = { seq: z.int().nonnegative(), time: z.iso.datetime(), prev: sha256Schema }
export type JournalEntry = { seq: number; time: string; prev: string } & JournalRecord

/** A whole line: both in one pass, and compiled, because a journal can have a hundred thousand. */
export const entrySchema = z.compile(
  z.discriminatedUnion(
    'kind',
    recordSchema.options.map((record) => record.extend(envelope)) as unknown as typeof recordSchema.options,
  ),
) as unknown as z.ZodType<JournalEntry>
