/** What plans and journals store of a step and of a finding. The types follow from these schemas. */
import { z } from 'zod'
import { type DeepReadonly, parsedJson } from './json.ts'

export const sha256Schema = z.string().regex(/^[0-9a-f]{64}$/, 'expected a SHA-256 digest in hex')

/** A change as files hold it: JSON that only its operation understands. */
export const changeSchema: z.ZodType<unknown> = parsedJson

/** The part of an undo that plans and journals keep. */
export type UndoNote = z.infer<typeof undoSchema>
export const undoSchema = z.union([
  z.strictObject({ how: z.string() }),
  z.strictObject({ notNeeded: z.string() }),
  z.strictObject({ impossible: z.string() }),
])

/** One line for root's shell on a node. It does not depend on the order in which such lines run. */
export type NodeCommand = z.infer<typeof commandSchema>
const commandSchema = z.strictObject({ node: z.string(), command: z.string() })

/** What a check found. Something that could not be checked is `unknown` and says why, never `fine`. */
export type Finding = z.infer<typeof findingSchema>
export const findingSchema = z.strictObject({
  /** Names the check, in every release. Absent only in what 0.7.0 and earlier stored. */
  id: z.string().exactOptional(),
  level: z.enum(['fine', 'warns', 'blocks', 'unknown']),
  title: z.string(),
  target: z.string().exactOptional(),
  detail: z.string(),
  /** What the operator can do about it. */
  fix: z.string().exactOptional(),
  /** Only with `unknown`: the worst that it can be is a warning. Without it, it may be a blocker. */
  atWorst: z.literal('warns').exactOptional(),
  /** Only with `warns`. `note`: nothing to decide on this cluster. `untried`: we never tried that; people read all these as one. */
  kind: z.enum(['note', 'untried']).exactOptional(),
  /** Only of a harm that the owner may accept. With `blocks`: the names that are not yet accepted. With `warns`: all are. */
  accept: z.array(z.string()).exactOptional(),
  /** The firewall commands that carry out `fix`. */
  commands: z.array(commandSchema).exactOptional(),
  /** What is still going on, and may clear it. A check waits only for a blocker that has this: patience.ts. */
  inProgress: z.string().exactOptional(),
})

export type FileDiff = z.infer<typeof diffSchema>
const diffSchema = z.strictObject({
  /** What is compared: a path, `iptables filter`, an object's name. */
  subject: z.string(),
  /** Text before and after; null: does not exist. Secrets are masked. */
  before: z.string().nullable(),
  after: z.string().nullable(),
})

/** What the operator reads about one change. */
export type Rendering = DeepReadonly<z.infer<typeof renderingSchema>>
const renderingSchema = z.strictObject({
  /** One line, imperative: "delete 312 kube-router rules in filter (nft)". */
  summary: z.string(),
  diffs: z.array(diffSchema).exactOptional(),
  /** Further details, one line each. */
  notes: z.array(z.string()).exactOptional(),
})

/** One change on one target, as planned. */
export type PlannedTask = z.infer<typeof taskSchema>
const taskSchema = z.strictObject({
  target: z.string(),
  change: changeSchema,
  fingerprint: parsedJson,
  rendering: renderingSchema as z.ZodType<Rendering>,
})

/** An outage between two records of the journal. It begins with this step's intent for its `targets`th target. */
export type OutageSpan = z.infer<typeof spanSchema>
const spanSchema = z.strictObject({
  targets: z.int().positive(),
  /** Id of the gate that ends it when it passes. */
  until: z.string(),
  /** In a rollback it begins with the undo of `from` on the `targets`th target, and ends when all of `until` is undone. */
  wayBack: z.strictObject({ from: z.string(), until: z.string() }),
})

/** What a step interrupts. Without `lasts`, only probes can measure for how long. */
export type Outage = z.infer<typeof outageSchema>
const outageSchema = z.strictObject({ what: z.string(), expectedMs: z.number(), lasts: spanSchema.exactOptional() })

/** A timer on each target that restores it when the operator's side can no longer reach it. The operation arms it. */
export type Guard = z.infer<typeof guardSchema>
const guardSchema = z.strictObject({
  targets: z.array(z.string()),
  /** It acts when it has not been renewed for this long. */
  timeMs: z.number(),
  /** What it then does, in a sentence. */
  does: z.string(),
})

/** Of a phase that is a stage: one change of settings, which the operator is asked about. A stored run is rebuilt from these. */
export type StageFields = z.infer<typeof stageSchema>
const stageSchema = z.strictObject({
  title: z.string(),
  isTested: z.boolean(),
  /** All targets change together. */
  isAtOnce: z.boolean(),
})

export interface PlannedStep extends z.infer<typeof stepSchema> {
  /** Never in a file: the runbook has gained this step since an earlier release made the plan. */
  gained?: true
}
const stepSchema = z.strictObject({
  phaseId: z.string(),
  phaseTitle: z.string(),
  /** Of its phase. Absent in plans of 0.18.0 and earlier. */
  stage: stageSchema.exactOptional(),
  stepId: z.string(),
  title: z.string(),
  why: z.string(),
  kind: z.enum(['change', 'gate', 'record']),
  operation: z.string().exactOptional(),
  order: z.enum(['parallel', 'serial']).exactOptional(),
  /** How many targets go together, wave by wave, if the cluster stays as it is. Absent: as `order` says. */
  waves: z.array(z.int().positive()).exactOptional(),
  risk: z.string().exactOptional(),
  undo: undoSchema.exactOptional(),
  skippable: z.string().exactOptional(),
  outage: outageSchema.exactOptional(),
  /** The step's `availability`. Plan files have it under this name. */
  membersUp: z.string().exactOptional(),
  afterwards: z.string().exactOptional(),
  delays: z.string().exactOptional(),
  exposure: z.string().exactOptional(),
  pointOfNoReturn: z.string().exactOptional(),
  guard: guardSchema.exactOptional(),
  /** For each task. */
  timeoutMs: z.number().nonnegative().exactOptional(),
  /** For all its tasks together, when nothing goes wrong. */
  takesMs: z.number().nonnegative().exactOptional(),
  /** Change steps: every target, in order. A target without a task needs no change. */
  targets: z.array(z.string()).exactOptional(),
  /** Targets without a task that were not settled (Runbook.unsettled). They are read again before the step. */
  unread: z.array(z.string()).exactOptional(),
  /** Empty for gates and records, and when no change is needed. */
  tasks: z.array(taskSchema),
})

/** A file of a person's runbook. Its path is relative to the runbook's folder. */
export type SourceFile = z.infer<typeof sourceSchema>
const sourceSchema = z.strictObject({ path: z.string(), sha256: sha256Schema })

/** What a plan file holds, and what `run` executes. */
export interface Plan extends z.infer<typeof planSchema> {
  steps: PlannedStep[]
}
export const planSchema = z.strictObject({
  format: z.literal(1),
  id: z.string(),
  createdAt: z.iso.datetime(),
  toolVersion: z.string(),
  cluster: z.string(),
  runbook: z.string(),
  /** The runbook's file, then what it imports locally. Absent for a built-in runbook. */
  source: z.array(sourceSchema).min(1).exactOptional(),
  params: parsedJson,
  inventoryDigest: z.string(),
  factsDigest: sha256Schema,
  /** Over step ids, targets and fingerprints: equal for two plans that do the same. */
  changesDigest: sha256Schema,
  findings: z.array(findingSchema),
  steps: z.array(stepSchema),
})
