import { z } from 'zod'
import { controlledTestSchema } from '../../src/report/controlled-test-report.ts'
import {
  baselineReportSchema,
  diagnosisReportSchema,
  preflightSchema,
  verifiedSchema,
} from '../../src/report/json-reports.ts'
import { policiesSchema } from '../../src/report/policies-text.ts'

/** The schemas of `--json`, by their file in schema/. */
const reports = {
  'baseline.json': { title: 'migrate baseline --json', schema: baselineReportSchema },
  'diagnosis.json': { title: 'migrate diagnose --json', schema: diagnosisReportSchema },
  'controlled-test.json': { title: 'migrate diagnose --suspend-cronjobs --json', schema: controlledTestSchema },
  'verify.json': { title: 'migrate verify --json', schema: verifiedSchema },
  'preflight.json': { title: 'migrate preflight --json', schema: preflightSchema },
  'policies.json': { title: 'migrate policies --json', schema: policiesSchema },
} as const

/** Name and text of each file in schema/. */
export const jsonSchemas = (): [string, string][] =>
  Object.entries(reports).map(([file, { title, schema }]) => [
    file,
    `${JSON.stringify({ title, ...z.toJSONSchema(schema) }, null, 2)}\n`,
  ])
