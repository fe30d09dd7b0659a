/** kube-proxy follows a Service's topology hints by default, and Cilium does not. Pure. */
import type { Finding } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, firstFew, namesOf } from '../../model/steps/finding.ts'
import { prefersSameNode } from '../cilium/release-table.ts'
import { namespacedName } from '../pods/namespaced-name.ts'
import { type Values, withValue } from './paths.ts'

export const serviceTopology = 'loadBalancer.serviceTopology'

export const usesTopology = ({ kube }: Facts): boolean =>
  kube.services.some(({ distribution }) => distribution !== undefined)

/** Beside kube-proxy too, Cilium chooses the pod behind a ClusterIP that a pod calls: pkg/loadbalancer/writer/writer.go */
export const topologyValues = (facts: Facts): Values =>
  usesTopology(facts) ? withValue({}, serviceTopology, true) : {}

/** For a move. */
export function distributionKept({ kube }: Facts, { cilium }: Inventory): Finding[] {
  const ignored = kube.services.filter(({ distribution }) => distribution?.startsWith('PreferSame')).map(namespacedName)
  if (ignored.length === 0 || prefersSameNode(cilium.version)) return []
  return [
    about('distribution-kept', 'Services keep their trafficDistribution').harms(
      namesOf('distribution-ends', ignored),
      `Cilium ${cilium.version} ignores PreferSameZone and PreferSameNode, so pods would call any pod of these Services: ${firstFew(ignored)}`,
      'choose Cilium 1.20 or later. Or write PreferClose instead of PreferSameZone, which means the same',
    ),
  ]
}
