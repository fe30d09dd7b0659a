/** kube-proxy follows a Service's topology hints by default, and Cilium does not. Pure. */
import type { Finding } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, firstFew, namesOf } from '../../model/steps/finding.ts'
import { prefersSameNode } from '../cilium/release-table.ts'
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
  if (ignored.length === 0 || prefersSameNode(version)) return []
  return [
    check.harms(
      namesOf('distribution-ends', ignored),
      `Cilium ${version} ignores PreferSameZone and PreferSameNode, so ${clients} would call any pod of these Services: ${firstFew(ignored)}`,
      'choose Cilium 1.20 or later. Or write PreferClose instead of PreferSameZone, which means the same',
    ),
  ]
}

/** For a move. */
export const distributionKept = (facts: Facts, { cilium }: Inventory): Finding[] =>
  unknownToRelease(facts, cilium.version, 'pods')

/** Beside Cilium, kube-proxy still follows the hints for nodes and for clients outside. */
export function distributionOutlivesKubeProxy(facts: Facts, { cilium }: Inventory, values: Values): Finding[] {
  if (!usesTopology(facts) || !kubeProxyRuns(facts)) return []
  const clients = 'nodes and clients outside the cluster'
  // Before the move, `distributionKept` names those that the release ignores.
  if (isOn(values, serviceTopology))
    return isMigrated(facts) ? unknownToRelease(facts, chartVersionOf(facts) ?? cilium.version, clients) : []
  const hinted = facts.kube.services.filter(({ distribution }) => distribution !== undefined).map(namespacedName)
  return [
    check.harms(
      namesOf('distribution-ends', hinted),
      `kube-proxy follows trafficDistribution and topology hints, and Cilium with these values does not. Without kube-proxy, ${clients} would call any pod of these Services: ${firstFew(hinted)}`,
      `write ${serviceTopology}: true in Cilium's values`,
    ),
  ]
}
