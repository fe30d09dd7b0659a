import { z } from 'zod'
import type { Evidence } from '../baseline/evidence.ts'
import { connectionsOf, standingOf } from '../baseline/observed/failures.ts'
import {
  type Connection,
  connectionName,
  connectionSchema,
  failedOf,
  troubleSchema,
} from '../baseline/observed/schema.ts'
import { sum } from '../statistics/blocks.ts'
import {
  type Cause,
  confidences,
  type Diagnosis,
  diagnosisSchema,
  type Found,
  moveEffects,
  type Rule,
} from './diagnosis.ts'
import { flannelLeftovers } from './flannel-leftovers.ts'
import { freshPods } from './fresh-pods.ts'
import { frozenRules } from './frozen-rules.ts'
import { hostNetworkTarpit } from './host-network-tarpit.ts'
import { valuesLost } from './lost-values.ts'
import { maskedClient } from './masked-client.ts'
import { nodesCutOff } from './nodes-cut-off.ts'
import { processSpecific } from './process-specific.ts'
import { rangeUnmatched } from './range-unmatched.ts'
import { refusedServices } from './refused-services.ts'
import { rejectGap } from './reject-gap.ts'
import { ruleConflict } from './rule-conflict.ts'
import { staleHostPorts } from './stale-host-ports.ts'
import { twoBackends } from './two-backends.ts'
import { unmanagedPods } from './unmanaged-pods.ts'
import { vxlanPortClash } from './vxlan-port-clash.ts'
import { byPlace, dnsForbidden, largePackets, serverDown, serviceWithoutPods, wrongPort } from './where-lost.ts'

/** First the causes of failures that were measured, then states that can cause failures. */
export const rules: readonly Rule[] = [
  rejectGap,
  processSpecific,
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

/** The first that fits explains a connection. */
const closeCauses: readonly Cause[] = [
  rangeUnmatched,
  dnsForbidden,
  serviceWithoutPods,
  hostNetworkTarpit,
  maskedClient,
  serverDown,
  wrongPort,
  freshPods,
  largePackets,
]
const causes: readonly Cause[] = [...closeCauses, ...byPlace]

const namedSchema = connectionSchema.extend({ name: z.string() })

export const diagnosesSchema = z.object({
  /** The connections that fail although no policy means that, with the ids of their causes. Empty `causes`: none is known. */
  failures: z.array(namedSchema.extend({ causes: z.array(z.string()) })),
  /** The connections that fail because a policy forbids them. */
  forbidden: z.array(namedSchema),
  /** Those that have lost only single packets, or have failed only while one of their pods was replaced. */
  passing: z.array(namedSchema),
  /** The workloads whose pods failed or restarted meanwhile. */
  troubles: z.array(troubleSchema),
  /** Attempts that no policy forbids. */
  tried: z.object({ byClients: z.int(), byProbes: z.int() }),
  /** Causes of `failures` first, and then the most likely. `move`: what a move to Cilium does to it. null: Cilium runs already. */
  diagnoses: z.array(diagnosisSchema.extend({ move: z.enum(moveEffects).nullable() })),
  /** What could not be judged, each once. It is not known to be fine. */
  notMeasured: z.array(z.string()),
})
export type Diagnoses = z.infer<typeof diagnosesSchema>

function diagnosisOf(cause: Cause, explained: readonly Connection[], evidence: Evidence): Found {
  const { title, what, disproof, source = 'docs/diagnose-and-verify.md#causes', isCertain = () => true } = cause
  return {
    title,
    what,
    where: [...new Set(explained.map(connectionName))],
    sinceMs: null,
    confidence: explained.some(isCertain) ? 'certain' : 'likely',
    figures: [{ what: 'failed attempts', value: sum(explained.map(failedOf)), unit: 'count' }],
    points: [],
    disproof,
    advice: cause.advice(explained, evidence),
    source,
  }
}

/** Finds what has failed, and then looks for the causes. A failure is listed whether one is found or not. Pure. */
export function diagnose(evidence: Evidence): Diagnoses {
  const all = connectionsOf(evidence).map((one) => ({ name: connectionName(one), ...one }))
  const judged = rules.map((rule) => ({ rule, ...rule.judge(evidence) }))
  const found = judged.flatMap(({ rule, diagnosis }) => (diagnosis ? { rule, diagnosis } : []))
  const failures = all
    .filter((one) => standingOf(one) === 'fails')
    .map((one) => {
      const fits = (cause: Cause) => cause.explains(one, evidence)
      const close = [
        ...closeCauses.filter(fits).slice(0, 1),
        ...found.flatMap(({ rule, diagnosis }) => (rule.explains?.(one, diagnosis, evidence) ? rule : [])),
      ]
      return { ...one, causes: (close.length > 0 ? close : byPlace.filter(fits).slice(0, 1)).map(({ id }) => id) }
    })
  const explainedBy = (id: string) => failures.filter((one) => one.causes.includes(id))
  const isOnCilium = evidence.facts.kube.cilium.daemonSet !== null
  const diagnoses = [
    ...found,
    ...causes
      .filter(({ id }) => explainedBy(id).length > 0)
      .map((rule) => ({ rule, diagnosis: diagnosisOf(rule, explainedBy(rule.id), evidence) })),
  ].map(({ rule, diagnosis }) => ({ rule: rule.id, ...diagnosis, move: isOnCilium ? null : rule.move }))
  const rank = ({ rule, confidence }: Diagnosis) =>
    confidences.indexOf(confidence) + (explainedBy(rule).length > 0 ? 0 : confidences.length)
  const triedBy = (isOwn: boolean) =>
    all.reduce((sum, one) => sum + (one.policies !== 'forbid' && (one.by === 'client') === isOwn ? one.tried : 0), 0)
  const lacking = evidence.observed ? [] : ['your own connections: an earlier release recorded this baseline']
  return {
    failures,
    forbidden: all.filter((one) => standingOf(one) === 'forbidden'),
    passing: all.filter(
      (one) =>
        standingOf(one) === 'single-loss' ||
        (standingOf(one) === 'works' && one.inRollout > 0 && one.policies !== 'forbid'),
    ),
    troubles: evidence.observed?.troubles ?? [],
    tried: { byClients: triedBy(true), byProbes: triedBy(false) },
    // The sort is stable: equally likely causes stay in the order of the lists above.
    diagnoses: diagnoses.toSorted((a, b) => rank(a) - rank(b)),
    notMeasured: [...new Set([...lacking, ...evidence.notMeasured, ...judged.flatMap((one) => one.notMeasured)])],
  }
}
