/** Which open connections a change of values ends. It follows from the values alone, whichever stage brings them. Pure. */
import { ipv6PodRange } from '../../cluster/flannel/network.ts'
import { hasProxy, masquerades, routesInBpf, servesServices } from '../../cluster/values/datapath.ts'
import { isNative, returnsDirectly } from '../../cluster/values/ends.ts'
import { isOn, type Values } from '../../cluster/values/paths.ts'
import { inForce } from '../../cluster/values/usual-defaults.ts'
import type { Outage } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'

export const masqueradedIpv6 = (facts: Facts, values: Values): string | undefined =>
  inForce(values, 'enableIPv6Masquerade') === false ? undefined : ipv6PodRange(facts)

/** A pod's program in the kernel then translates each packet to a Service: ENABLE_PER_PACKET_LB in Cilium 1.20.6, bpf/bpf_lxc.c. */
const translatesPackets = (values: Values): boolean =>
  isOn(values, 'socketLB.hostNamespaceOnly') || !(servesServices(values) || isOn(values, 'socketLB.enabled'))

/** Stored plans have these words too. The run's last lines find a cut by them, because no probe measures one. */
export const openConnections = 'open connections'

const cut = (which: string): Outage => ({ what: `${openConnections} ${which}`, expectedMs: 1_000 })

export const outsideConnectionsEnd = cut('from outside the cluster to Services and host ports. These connections break')

export function cutsBetween(before: Values, after: Values, facts: Facts): Outage[] {
  const changes = (isSo: (values: Values) => boolean) => isSo(before) !== isSo(after)
  const endsTranslation = translatesPackets(before) && !translatesPackets(after)
  return [
    servesServices(before) && !servesServices(after) && outsideConnectionsEnd,
    // The agents forget how they have translated these. Only kube-proxy then sends them to a pod that answers with a reset.
    endsTranslation &&
      cut(
        `of pods to Services. These connections ${servesServices(after) ? 'hang until their programs give up' : 'break'}`,
      ),
    changes(masquerades) &&
      masqueradedIpv6(facts, after) !== undefined &&
      cut('of pods to the outside over IPv6. These connections break'),
    changes(routesInBpf) && cut('of pods to nodes and to the outside. These connections break'),
    // A node gives what it passes on the address of the interface that it leaves by, and that is another one now.
    changes(isNative) &&
      cut('from outside the cluster or from a node to a pod on another node. These connections break'),
    changes((values) => servesServices(values) && returnsDirectly(values)) &&
      cut('from outside the cluster to a pod on another node. These connections break'),
    // Seen once, and the cause is not known.
    changes(hasProxy) && cut('between pods of different nodes. A few of them may break'),
  ].filter((one) => one !== false)
}
