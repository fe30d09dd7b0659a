/** All that `migrate policies` says: of the Cilium that runs, or else of the one that a move would install. Pure. */
import type { Finding } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { withAccepted } from '../../model/steps/finding.ts'
import { isInTrial, isMigrated } from '../cilium/standing.ts'
import { withMatchMode } from '../values/range-matching.ts'
import { isEnded } from './checks.ts'
import type { PolicyComparison, PolicyDifference } from './compare.ts'
import { comparedWith } from './differences.ts'
import { admissionGone } from './earlier-releases/admission.ts'
import { correctionsGone, withoutLeft } from './earlier-releases/left.ts'
import { type Edit, editsOf } from './edits.ts'
import { ciliumOn, runningSettings } from './enforcers.ts'
import { inFlannelRanges } from './node-addresses.ts'
import { whyDifferent } from './reasons.ts'
import { howToMatch, isUnmatched, remedyFor } from './running.ts'
import { translatedPortsSame } from './translated-ports.ts'

export interface Survey extends PolicyComparison {
  /** The release that carries the pods. Absent: they are on flannel. */
  running?: string
  differences: (PolicyDifference & { why: string; fix: string })[]
  /** Those after which no policy needs a correction of an earlier release either. */
  edits: Edit[]
  /** What differs at NodePorts, host ports and load balancers, and what an earlier release has left. */
  findings: Finding[]
}

export function surveyOf(given: Facts, inventory: Inventory): Survey {
  const isRunning = isMigrated(given) || isInTrial(given)
  const facts = isRunning ? inFlannelRanges(given) : given
  const cilium = isRunning ? runningSettings(facts) : withMatchMode({ facts, inventory }).cilium
  const comparison = comparedWith(facts, cilium)
  const owners = withoutLeft(facts)
  const edits = editsOf(owners, ciliumOn(owners, cilium), comparedWith(owners, cilium).differences)
  const lacksMode = isRunning && howToMatch(facts).value !== undefined
  const differences = comparison.differences.map((one) => {
    const { why, fix } = whyDifferent(one.reason)
    if (lacksMode && isUnmatched(one)) return { ...one, why, fix: remedyFor(facts, [one.policy]) }
    return { ...one, why, fix: isEnded(edits, one) ? 'apply the edit below' : fix }
  })
  const atPorts = isRunning ? [] : translatedPortsSame(facts, cilium).map((one) => withAccepted(one, inventory.accept))
  const findings = [...atPorts, ...admissionGone(facts.kube), ...correctionsGone(given, inventory)]
  return { ...comparison, differences, edits, findings, ...(isRunning && { running: cilium.version }) }
}
