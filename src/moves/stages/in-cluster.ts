/** Whether a node reaches an address or a name only while Cilium runs. Pure. */

import ipaddr from 'ipaddr.js'
import { podsBehind } from '../../access/kube/services.ts'
import { ciliumPodRanges } from '../../cluster/cilium/kept-range.ts'
import { clusterDomain } from '../../cluster/k3s/service-flags.ts'
import { isLoopback } from '../../inventory/schema.ts'
import { isInCidr } from '../../model/facts/cidr.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import type { PlanningContext } from '../../model/steps/declare.ts'
import { firstFew } from '../../model/steps/finding.ts'

const isOfNode = ({ kube }: Facts, address: string): boolean =>
  isLoopback(address) || kube.nodes.some(({ internalIp }) => internalIp === address)

function serviceAt(facts: Facts, address: string, port: number): Facts['kube']['services'][number] | undefined {
  return facts.kube.services.find(
    ({ clusterIp, addresses = [], ports }) =>
      clusterIp === address ||
      (addresses.includes(address) && ports.some((one) => one.port === port)) ||
      (isOfNode(facts, address) && ports.some(({ nodePort }) => nodePort === port)),
  )
}

/** Whether all that answers for the Service runs without Cilium: the API, or pods in the hosts' network. */
const isBehindHosts = ({ kube }: Facts, service: Facts['kube']['services'][number]): boolean =>
  Object.keys(service.selector).length === 0 || podsBehind(kube.pods, service).some(({ hostNetwork }) => hostNetwork)

function addressNeeds(context: PlanningContext, address: string, port: number, hasKubeProxy: boolean): string | null {
  const { facts, inventory } = context
  if (ciliumPodRanges(facts, inventory.cilium.move).some((range) => isInCidr(address, range)))
    return 'is the address of a pod'
  const service = serviceAt(facts, address, port)
  if (service === undefined) return null
  const named = `belongs to the Service ${service.namespace}/${service.name}`
  if (!isBehindHosts(facts, service)) return `${named}, whose pods need Cilium`
  // On a node's own address, a program of that node may listen too.
  return hasKubeProxy || isOfNode(facts, address) ? null : `${named}, which only Cilium would serve`
}

/** Where facts lack the name servers, nothing is certain. */
function resolvesInCluster(context: PlanningContext, node: NodeFacts, name: string, hasKubeProxy: boolean): boolean {
  const { servers = [], inHostsFile } = node.upkeep?.names ?? {}
  return (
    servers.length > 0 &&
    inHostsFile?.includes(name.toLowerCase()) === false &&
    servers.every((server) => addressNeeds(context, server, 53, hasKubeProxy))
  )
}

/**
 * Why it does, going on from the host's name. null: that is not certain.
 * @param hasKubeProxy it serves Services without Cilium
 */
export function needOfCilium(
  context: PlanningContext,
  host: string,
  port: number,
  hasKubeProxy: boolean,
): string | null {
  const { facts } = context
  if (ipaddr.isValid(host) || isLoopback(host)) return addressNeeds(context, host, port, hasKubeProxy)
  const nodes = Object.values(facts.nodes)
  const domain = clusterDomain(facts)
  const isOfService = host === 'kubernetes.default' || ['.svc', `.svc.${domain}`].some((end) => host.endsWith(end))
  if (isOfService && !nodes.some(({ upkeep }) => upkeep?.names?.inHostsFile?.includes(host)))
    return "is a name of the cluster's DNS, whose pods need Cilium"
  // One node that resolves it without the cluster may bring the DNS server up.
  if (!nodes.every((node) => resolvesInCluster(context, node, host, hasKubeProxy))) return null
  const servers = new Set(nodes.flatMap(({ upkeep }) => upkeep?.names?.servers ?? []))
  return `is a name, and the nodes ask only DNS servers in this cluster: ${firstFew([...servers])}`
}
