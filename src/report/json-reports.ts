import { z } from 'zod'
import { type Finding, isBlocking } from '../engine/model.ts'
import { printedFindingSchema } from '../engine/records.ts'
import { periodsComparedSchema } from '../evidence/baseline/compare-periods.ts'
import type { Evidence } from '../evidence/baseline/evidence.ts'
import { evidenceSchema } from '../evidence/baseline/evidence.ts'
import { type Diagnoses, diagnosesSchema } from '../evidence/diagnosis/diagnose.ts'
import { leftByRun, leftSchema } from '../evidence/diagnosis/left-by-run.ts'
import { judgedFlowsSchema } from '../traffic/judge/flows.ts'
import { evidenceComparisonSchema } from './evidence-counts.ts'

/**
 * What `migrate baseline --json` prints, on one line. The file has the content of `evidence`. See schema/baseline.json.
 */
export const baselineReportSchema = z.object({
  kind: z.literal('baseline'),
  file: z.string(),
  /** By Ctrl-C, before --duration was over. */
  endedEarly: z.boolean(),
  evidence: evidenceSchema.extend({
    /** The facts of the cluster when the watch began, in the format of `migrate plan --save-facts`. */
    facts: z.unknown(),
  }),
})

const left = z
  .array(leftSchema)
  .exactOptional()
  .describe('Problems that an unfinished run has left behind. Absent before 0.21.0.')

/** What `migrate diagnose --json` prints, on one line. See schema/diagnosis.json. */
export const diagnosisReportSchema = z.object({
  kind: z.literal('diagnose'),
  cluster: z.string(),
  /** Milliseconds since 1970, by this machine's clock. */
  fromMs: z.number(),
  untilMs: z.number(),
  ...diagnosesSchema.shape,
  left,
})

export function diagnosisJson({ cluster, fromMs, untilMs, facts }: Evidence, found: Diagnoses) {
  const about = { kind: 'diagnose', cluster, fromMs, untilMs } as const
  return { ...about, ...found, left: leftByRun(facts) } satisfies z.infer<typeof diagnosisReportSchema>
}

/** What `migrate preflight --json` prints: one object. */
export const preflightSchema = z
  .strictObject({
    kind: z.literal('preflight'),
    format: z.literal(1),
    cluster: z.string(),
    blocked: z
      .boolean()
      .describe('Whether a run would be refused, because a finding blocks or is unknown and may block.'),
    findings: z
      .array(printedFindingSchema)
      .describe('In the order of the checks. An unknown finding with atWorst "warns" does not block a run.'),
  })
  .describe('Pre-flight of migrate')

type WithFindings<Schema> = Omit<z.infer<Schema>, 'findings'> & { findings: readonly Finding[] }

export function preflightJson(cluster: string, findings: readonly Finding[]): WithFindings<typeof preflightSchema> {
  const blocked = findings.some(isBlocking)
  return { kind: 'preflight', format: 1, cluster, blocked, findings }
}

const milliseconds = z.number()

/** What `migrate verify --json` prints, on one line. See schema/verify.json. */
export const verifiedSchema = z.object({
  kind: z.literal('verify'),
  /** A baseline, or what a run recorded before its first change. */
  against: z.union([
    z.object({ baseline: z.string(), fromMs: milliseconds, untilMs: milliseconds }),
    z.object({ runId: z.string(), recordedAt: z.string() }),
  ]),
  /** When the pairs were watched now, and the file with the result. null: each pair was tried once. */
  watched: z.object({ fromMs: milliseconds, untilMs: milliseconds, file: z.string() }).nullable(),
  findings: z.array(printedFindingSchema),
  evidence: evidenceComparisonSchema,
  /** null without a baseline. */
  compared: periodsComparedSchema.nullable(),
  /** null unless the nodes watch the flows of a run. */
  flows: judgedFlowsSchema.nullable(),
  left,
})
export type Verified = WithFindings<typeof verifiedSchema>
