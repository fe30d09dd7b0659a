import type { Evidence } from '../baseline/evidence.ts'
import { confidences, type Diagnosis, type Rule } from './diagnosis.ts'
import { flannelLeftovers } from './flannel-leftovers.ts'
import { freshPods } from './fresh-pods.ts'
import { frozenRules } from './frozen-rules.ts'
import { hostNetworkTarpit } from './host-network-tarpit.ts'
import { valuesLost } from './lost-values.ts'
import { nodesCutOff } from './nodes-cut-off.ts'
import { processSpecific } from './process-specific.ts'
import { refusedServices } from './refused-services.ts'
import { rejectGap } from './reject-gap.ts'
import { ruleConflict } from './rule-conflict.ts'
import { staleHostPorts } from './stale-host-ports.ts'
import { twoBackends } from './two-backends.ts'
import { unmanagedPods } from './unmanaged-pods.ts'
import { vxlanPortClash } from './vxlan-port-clash.ts'

/** First the causes of failures that were measured, then states that can cause failures. */
export const rules: readonly Rule[] = [
  rejectGap,
  freshPods,
  processSpecific,
  hostNetworkTarpit,
  ruleConflict,
  vxlanPortClash,
  valuesLost,
  refusedServices,
  nodesCutOff,
  unmanagedPods,
  frozenRules,
  flannelLeftovers,
  staleHostPorts,
  twoBackends,
]

export interface Diagnoses {
  /** The most likely first. Empty: no rule recognises its cause. */
  diagnoses: Diagnosis[]
  /** What could not be judged, each once. It is not known to be fine. */
  notMeasured: string[]
}

/** Judges the evidence by all rules. Pure. */
export function diagnose(evidence: Evidence): Diagnoses {
  const judgements = rules.map((rule) => rule.judge(evidence))
  const rank = ({ confidence }: Diagnosis) => confidences.indexOf(confidence)
  return {
    diagnoses: judgements
      .flatMap(({ diagnosis }) => diagnosis ?? [])
      // The sort is stable: equally likely causes stay in the order of the rules.
      .toSorted((a, b) => rank(a) - rank(b)),
    notMeasured: [...new Set([...evidence.notMeasured, ...judgements.flatMap((one) => one.notMeasured)])],
  }
}
