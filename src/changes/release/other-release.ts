/** The one place that advises another release of Cilium: docs/versions.md#which-cilium. Pure. */

import { isDeepStrictEqual } from 'node:util'
import { minorOf, takesLabelForHost } from '../../cluster/cilium/release-table.ts'
import { fittingReleases, seriesOf, versionsOf } from '../../cluster/cilium/releases.ts'
import { howToCloseHole, labelledAsHost, selfCallers, skipsPolicies } from '../../cluster/policies/release-faults.ts'
import { btfNeededAtEnd } from '../../cluster/values/btf.ts'
import { isOn } from '../../cluster/values/paths.ts'
import { retiredBy } from '../../cluster/values/retired-keys.ts'
import { valueAt } from '../../cluster/values/value-checks.ts'
import { writtenValues } from '../../cluster/values/written.ts'
import type { CiliumSettings } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'

/** Whether the values, and the CRDs that go with them, mean the same to another release. */
function keepsValues(cilium: CiliumSettings, other: string): boolean {
  const values = writtenValues(cilium)
  const needsOf = (version: string) => [
    isOn(values, 'gatewayAPI.enabled') && { ...seriesOf(version)?.gatewayApi, release: null },
    retiredBy(version).filter(({ path, isRefused }) => isRefused && valueAt(values, path) !== undefined),
  ]
  return isDeepStrictEqual(needsOf(cilium.version), needsOf(other))
}

/** How to get a release without this fault. A patch release is the smaller step. undefined: each would block for another reason. */
export function takeReleaseWithout(
  isFaulty: (release: string) => boolean,
  facts: Facts,
  cilium: CiliumSettings,
): string | undefined {
  const { kubernetes, kernels, lacksBtf } = versionsOf(facts)
  const sound = fittingReleases({ kubernetes, kernels }).filter(
    (version) =>
      !isFaulty(version) &&
      keepsValues(cilium, version) &&
      !(lacksBtf && btfNeededAtEnd(facts, { ...cilium, version })) &&
      !(takesLabelForHost(version) && labelledAsHost(facts).length > 0),
  )
  const version = sound.find((one) => minorOf(one) === minorOf(cilium.version)) ?? sound[0]
  if (version === undefined) return undefined
  const take = `set cilium.version in the inventory to ${version}${'path' in cilium.chart ? ', and cilium.chart to its file' : ''}`
  const other = { ...cilium, version }
  const opensHole = skipsPolicies(facts, other) && !skipsPolicies(facts, cilium) && selfCallers(facts, other).length > 0
  return opensHole ? `${take}, and, against cilium#48521 in that release, ${howToCloseHole(facts, other)}` : take
}

/** The remedies that exist, as alternatives. */
export const eitherOf = (...remedies: (string | undefined)[]): string =>
  remedies.filter((one) => one !== undefined).join(', or ')
