import { nodePortsOf, type PortRange } from '../../cluster/k3s/service-flags.ts'
import { workloadTitle } from '../../cluster/pods/workload.ts'
import type { Finding } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, firstFew } from '../../model/steps/finding.ts'

/**
 * Whether host ports and ServiceLB, which ports 80 and 443 depend on, will work with Cilium: through the portmap plugin,
 * or through Cilium if it replaces kube-proxy.
 * @param nodePorts Cilium's range
 */
export function hostPorts(facts: Facts, inventory: Inventory, nodePorts: PortRange = nodePortsOf(facts)): Finding[] {
  const here = about('host-ports-kept', 'host ports and ServiceLB keep working')
  const pods = facts.kube.pods.filter((pod) => !pod.hostNetwork && portsOf(pod).length > 0)
  if (pods.length === 0) return [here.fine('no pod has a host port')]
  const used = portsNamed(pods)
  if (!inventory.cilium.kubeProxyReplacement) {
    const without = Object.values(facts.nodes).filter(({ host }) => host.commands.iptables === false)
    return [
      here.fine(`${used}; through the portmap plugin`),
      ...without.map(({ name }) =>
        about('portmap-iptables', 'the portmap plugin finds iptables')
          .on(name)
          .blocks(
            'the plugin needs the iptables program, and neither the node nor its K3s has one',
            'install iptables on the node',
          ),
      ),
    ]
  }
  const { first, last } = nodePorts
  const isDead = (port: number) => port >= first && port <= last
  const dead = pods.filter((pod) => portsOf(pod).some(isDead))
  return dead.length > 0
    ? [
        here.blocks(
          `where Cilium replaces kube-proxy, host ports from ${first} to ${last} do not work: ${portsNamed(dead)}`,
          'give these pods other host ports',
        ),
      ]
    : [here.fine(`${used}; through Cilium, which replaces kube-proxy`)]
}

const portsNamed = (pods: Facts['kube']['pods']): string =>
  firstFew([...new Set(pods.map((pod) => `${workloadTitle(pod)}: ${portsOf(pod).join(', ')}`))])

const portsOf = (pod: Facts['kube']['pods'][number]): number[] => [
  ...new Set([
    ...pod.hostPorts,
    ...(pod.containerPorts ?? []).flatMap(({ hostPort }) => (hostPort === null ? [] : [hostPort])),
  ]),
]
