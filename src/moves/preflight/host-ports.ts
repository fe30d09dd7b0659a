import { asBeforeMove } from '../../cluster/cilium/before-move.ts'
import { nodePortsOf, type PortRange } from '../../cluster/k3s/service-flags.ts'
import { workloadTitle } from '../../cluster/pods/workload.ts'
import type { Finding } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { about, type Check, firstFew, onEachNode } from '../../model/steps/finding.ts'

export const hostPortsKept: Check = about('host-ports-kept', 'host ports and ServiceLB keep working')

const findsIptables = about('portmap-iptables', 'the portmap plugin finds iptables')

/** @param nodePorts Cilium's range */
export function hostPorts(facts: Facts, inventory: Inventory, nodePorts: PortRange = nodePortsOf(facts)): Finding[] {
  const pods = facts.kube.pods.filter((pod) => !pod.hostNetwork && portsOf(pod).length > 0)
  if (pods.length === 0) return [hostPortsKept.fine('no pod has a host port')]
  const used = portsNamed(pods)
  if (!inventory.cilium.kubeProxyReplacement) {
    const lacking = 'the plugin needs the iptables program, and neither the node nor its K3s has one'
    const found = onEachNode(facts, 'host', findsIptables, ({ commands }, here) =>
      commands.iptables === false ? here.blocks(lacking, 'install iptables on the node') : null,
    )
    return [hostPortsKept.fine(`${used}; through the portmap plugin`), ...found]
  }
  const { first, last } = nodePorts
  const isDead = (port: number) => port >= first && port <= last
  const dead = pods.filter((pod) => portsOf(pod).some(isDead))
  return dead.length > 0
    ? [
        hostPortsKept.blocks(
          `where Cilium replaces kube-proxy, host ports from ${first} to ${last} do not work: ${portsNamed(dead)}`,
          'give these pods other host ports',
        ),
      ]
    : [hostPortsKept.fine(`${used}; through Cilium, which replaces kube-proxy`)]
}

const portsNamed = (pods: Facts['kube']['pods']): string =>
  firstFew([...new Set(pods.map((pod) => `${workloadTitle(pod)}: ${portsOf(pod).join(', ')}`))])

const portsOf = (pod: Facts['kube']['pods'][number]): number[] => [
  ...new Set([...pod.hostPorts, ...(pod.containerPorts ?? []).flatMap(({ hostPort }) => hostPort ?? [])]),
]

export const hostPortsWork: Rule = {
  checks: [hostPortsKept, findsIptables],
  about: ['switches-pods'],
  step: 'pods-can-move',
  ...asBeforeMove(['kube', 'host', 'unit', 'k3s'], (now, { inventory }) => hostPorts(now, inventory)),
  reason:
    'Beside kube-proxy, the portmap plugin serves host ports and ServiceLB, and it runs iptables. Without kube-proxy, Cilium serves them, except in the range of NodePorts.',
  remedy: 'Install iptables, or give the pods other host ports.',
  restsOn: {
    source:
      'CNI plugins v1.9.1, plugins/meta/portmap/portmap_iptables.go; Cilium v1.19.6, Documentation/network/kubernetes/kubeproxy-free.rst',
  },
  examples: [{ fires: { 'a1.host.commands.iptables': false }, remedy: { 'a1.host.commands.iptables': true } }],
}
