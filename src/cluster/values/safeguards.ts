/**
 * Chart values that guard against trouble around a move, and are no part of it. A release that lacks only them needs no
 * change, and they are no drift: a plan that was made without them can be resumed.
 */

import { parseYaml } from '../../base/yaml-text.ts'
import type { CiliumSettings } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { protectingValues } from './node-addresses.ts'
import { noEnvoyCheck, relayDomain } from './of-parts.ts'
import { isOn, type Values, withValue } from './paths.ts'
import { withoutMasqueradeOff } from './pinned.ts'
import { linkOf, otherInitContainers } from './portmap-link.ts'
import { serviceTopology, topologyValues } from './topology.ts'
import { valueAt } from './value-checks.ts'

/*
 * Kubernetes ends no namespace while an aggregated API is down, and K3s' Job would wait five minutes for
 * cilium-secrets. The chart of 1.17 can't annotate it. Doing without it would let the agents read every Secret.
 */

/** With it, helm neither deletes the namespace cilium-secrets nor waits for that. */
export const keptByHelm = { 'helm.sh/resource-policy': 'keep', 'cni-migrate.io/deleted-by': 'migrate' }

const keys = ['defaultLBServiceIPAM', 'secretsNamespaceAnnotations', noEnvoyCheck, relayDomain]

/**
 * The safeguards that the inventory's own values leave to this program.
 * @param planned the release's values. Stored plans hold this list, so it grows only with them
 */
export const safeguardKeys = ({ values }: CiliumSettings, planned: Values): string[] =>
  [...keys, ...(isOn(planned, serviceTopology) ? [serviceTopology] : [])].filter(
    (key) => valueAt(values, key) === undefined,
  )

/** They go under the inventory's values, which win. of-parts.ts has the others. */
export const safeguards = (facts: Facts, cilium: CiliumSettings): Values => ({
  ...protectingValues(facts, cilium),
  ...topologyValues(facts),
  ...(!('secretsNamespaceAnnotations' in cilium.values) && { secretsNamespaceAnnotations: keptByHelm }),
})

/** Up to 0.22, it ended with a line break. */
export function withTrimmedCniConfig(values: Values): Values {
  const text = valueAt(values, 'extraConfig.cni-config')
  return typeof text === 'string' ? withValue(values, 'extraConfig.cni-config', text.trimEnd()) : values
}

/** What values say apart from the safeguards. */
export function withoutSafeguards(text: string, safeguarding: readonly string[]): unknown {
  const values: unknown = parseYaml(text)
  if (typeof values !== 'object' || values === null) return values
  const trimmed = withoutMasqueradeOff(withTrimmedCniConfig(values as Values))
  const rest = { ...safeguarding.reduce((left, path) => withValue(left, path, undefined), trimmed) }
  if (linkOf(rest) === undefined) return rest
  const others = otherInitContainers(rest)
  return withValue(rest, 'extraInitContainers', others.length === 0 ? undefined : others)
}
