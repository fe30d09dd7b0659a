import type { PolicyComparison } from '../../cluster/policies/compare.ts'
import type { PeriodsCompared } from '../../evidence/baseline/compare-periods.ts'
import type { Evidence } from '../../evidence/baseline/evidence.ts'
import type { Diagnoses } from '../../evidence/diagnosis/diagnose.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { JudgedFlows } from '../../traffic/judge/flows.ts'
import type { RunData } from '../interrupted.ts'

/** The data of a report. What was not measured is null or empty, and the report says so. */
export interface ReportData extends RunData {
  runId: string
  toolVersion: string
  /** ISO time. */
  madeAt: string
  /** Folder of the run on this machine. */
  runDir: string
  /** What the run recorded before its first change, and at its end. */
  before: Facts | null
  after: Facts | null
  /** The policies as they were planned with. null: the run does not lead from kube-router to Cilium, or its plan can't be read. */
  policies: PolicyComparison | null
  /** As last read since the switch. null: they were not. */
  flows: JudgedFlows | null
  /** The newest evidence from before the run, and the newest from after it. */
  baseline: Measured | null
  verification: Measured | null
  /** null: one of the two is missing. */
  comparison: PeriodsCompared | null
}

/** Evidence with its file and its diagnosis. */
export interface Measured extends Diagnoses {
  file: string
  evidence: Evidence
}
