/** kube-proxy follows a Service's topology hints by default, and Cilium does not. Pure. */

import type { Finding } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { about, harmTo } from '../../model/steps/finding.ts'
import { alwaysKeepsSessions, prefersSameNode } from '../cilium/release-table.ts'
import { chartVersionOf, isMigrated } from '../cilium/standing.ts'
import { kubeProxyRuns } from '../k3s/service-flags.ts'
import { namespacedName } from '../pods/namespaced-name.ts'
import { isOn, type Values, withValue } from './paths.ts'

export const serviceTopology = 'loadBalancer.serviceTopology'

export const usesTopology = ({ kube }: Facts): boolean =>
  kube.services.some(({ distribution }) => distribution !== undefined)

/** Beside kube-proxy too, Cilium chooses the pod behind a ClusterIP that a pod calls: pkg/loadbalancer/writer/writer.go */
export const topologyValues = (facts: Facts): Values =>
  usesTopology(facts) ? withValue({}, serviceTopology, true) : {}

const check = about('distribution-kept', 'Services keep their trafficDistribution')

/** @param clients who would lose the preference */
function unknownToRelease({ kube }: Facts, version: string, clients: string): Finding[] {
  const ignored = kube.services.filter(({ distribution }) => distribution?.startsWith('PreferSame')).map(namespacedName)
  if (prefersSameNode(version)) return []
  const what = `Cilium ${version} ignores PreferSameZone and PreferSameNode, so ${clients} would call any pod of these Services`
  const fix = 'choose Cilium 1.20 or later. Or write PreferClose instead of PreferSameZone, which means the same'
  return harmTo(check, 'distribution-ends', ignored, what, fix)
}

const affinityKept = about('affinity-kept', 'Services keep their sessionAffinity')

function affinityEnds({ kube }: Facts, { cilium }: Inventory): Finding[] {
  const sticky = kube.services.filter((one) => one.sticky).map(namespacedName)
  if (alwaysKeepsSessions(cilium.version) || isOn(cilium.values, 'sessionAffinity')) return []
  const what = `beside kube-proxy, Cilium ${cilium.version} ignores the sessionAffinity of these Services for pods`
  const fix = 'set sessionAffinity: true under cilium.values in the inventory'
  return harmTo(affinityKept, 'affinity-ends', sticky, what, fix)
}

/** Beside Cilium, kube-proxy still follows the hints for nodes and for clients outside. */
export function distributionOutlivesKubeProxy(facts: Facts, { cilium }: Inventory, values: Values): Finding[] {
  if (!usesTopology(facts) || !kubeProxyRuns(facts)) return []
  const clients = 'nodes and clients outside the cluster'
  // Before the move, `servicesChooseAlike` names those that the release ignores.
  if (isOn(values, serviceTopology))
    return isMigrated(facts) ? unknownToRelease(facts, chartVersionOf(facts) ?? cilium.version, clients) : []
  const hinted = facts.kube.services.filter(({ distribution }) => distribution !== undefined).map(namespacedName)
  const what = `kube-proxy follows trafficDistribution and topology hints, and Cilium with these values does not. Without kube-proxy, ${clients} would call any pod of these Services`
  return harmTo(check, 'distribution-ends', hinted, what, `write ${serviceTopology}: true in Cilium's values`)
}

export const servicesChooseAlike: Rule = {
  checks: [affinityKept, check],
  accepts: {
    'affinity-ends:NAMESPACE/SERVICE': "pods' calls of that Service lose its `sessionAffinity`",
    'distribution-ends:NAMESPACE/SERVICE': "pods' calls of that Service lose its `PreferSameZone` or `PreferSameNode`",
  },
  about: ['switches-pods'],
  step: 'policies-same',
  reads: ['kube'],
  find: (now, { inventory }) => [
    ...affinityEnds(now, inventory),
    ...unknownToRelease(now, inventory.cilium.version, 'pods'),
  ],
  reason:
    'Beside kube-proxy too, Cilium chooses the pod behind a ClusterIP that a pod calls. Before 1.19, it ignores `sessionAffinity` by default. Before 1.20, it ignores `PreferSameZone` and `PreferSameNode`. It follows `PreferClose` and topology hints only with `loadBalancer.serviceTopology: true`. The move sets that value if a Service has either. If you add the first such Service later, set it yourself.',
  remedy: 'Set `sessionAffinity: true` under `cilium.values`, write `PreferClose`, or take a later release.',
  restsOn: { source: 'Cilium v1.19.6, pkg/loadbalancer/writer/writer.go' },
  examples: [
    {
      fires: { 'inventory.cilium.version': '1.19.12', 'kube.services.3.distribution': 'PreferSameZone' },
      remedy: { 'kube.services.3.distribution': 'PreferClose' },
    },
  ],
}
