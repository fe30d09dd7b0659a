import type { Finding } from '../../engine/model.ts'
import { type Inventory, keepsRange } from '../../inventory/schema.ts'
import type { Facts } from '../facts/facts.ts'
import { flannelVxlan } from '../flannel/names.ts'
import { nodePortsOf, type PortRange } from '../k3s/service-flags.ts'
import { podsProblem, withoutEndpoint } from '../pods/to-cilium.ts'
import { podsOnFlannelProblem } from '../pods/to-flannel.ts'
import { podName } from '../pods/turns.ts'
import { about, firstFew } from '../steps/finding.ts'
import { readAgentLog } from './agent-checks.ts'
import { routingProblem, tunnelProblem } from './health.ts'
import { networkOf } from './kept-range.ts'
import { ciliumAbsent } from './leftovers.ts'

/** Whether every pod of these nodes is on Cilium's network, and the nodes reach each other's pods. */
export function podsOnCilium(
  facts: Facts,
  podCidr: string,
  tunnelPort: number,
  names: readonly string[] = Object.keys(facts.nodes),
): Finding[] {
  const pods = names.map((name) => {
    const here = about('every pod is on Cilium', name)
    const problem = podsProblem(facts, name, 'cilium', podCidr, [])
    if (problem !== null) return here.blocks(problem, seeEvents)
    const unlisted = withoutEndpoint(facts, name)
    return unlisted.length === 0
      ? here.fine('yes')
      : here.warns(
          `Cilium has no CiliumEndpoint for ${firstFew(unlisted.map(podName))}: policies do not recognise these pods on other nodes`,
          'look for a ResourceQuota in their namespaces that forbids the objects: kubectl get resourcequotas -A',
        )
  })
  return [...pods, nodesConnected(facts, tunnelPort)]
}

const seeEvents = "read the pods' events: kubectl get events -A --field-selector involvedObject.kind=Pod"

function nodesConnected(facts: Facts, tunnelPort: number): Finding {
  const { config } = facts.kube.cilium
  if (config?.['routing-mode'] === 'native') {
    const here = about("every node has routes to the other nodes' pods")
    if (config['auto-direct-node-routes'] === 'false')
      return here.unsure('Cilium writes none, so they were not compared', 'see whether pods on different nodes connect')
    const problem = routingProblem(facts, 'native', tunnelPort)
    return problem === null ? here.fine('native routing') : here.blocks(problem, readAgentLog)
  }
  const here = about("Cilium's tunnel is up on every node")
  if (config?.['tunnel-protocol'] === 'geneve') {
    const down = Object.values(facts.nodes).find(
      ({ network }) => !network.links.some(({ name, up }) => name === 'cilium_geneve' && up),
    )
    return down ? here.blocks(`${down.name}: cilium_geneve is missing or DOWN`, readAgentLog) : here.fine('Geneve')
  }
  const problem = tunnelProblem(facts, tunnelPort)
  return problem === null
    ? here.fine(`UDP ${tunnelPort}`)
    : here.blocks(
        problem,
        'on that node: ip link delete cilium_vxlan. Then delete its Cilium agent pod, which restarts it',
      )
}

/**
 * Whether Cilium runs but no pod uses it yet, so nothing has changed for the pods. Read from the nodes: in the API, a pod
 * that never starts can have any address.
 */
export function noPodOnCilium({ nodes }: Facts, podCidr: string): Finding[] {
  const here = about('no pod is on Cilium yet')
  const silent = Object.values(nodes).filter(({ sandboxes }) => sandboxes === null)
  if (silent.length > 0)
    return [
      here.unknown(
        `containerd does not answer on ${silent.map(({ name }) => name).join(', ')}`,
        "read K3s' log there: journalctl -u 'k3s*'",
      ),
    ]
  const running = Object.values(nodes).flatMap(({ sandboxes }) => (sandboxes ?? []).filter(({ ready }) => ready))
  const moved = Object.values(nodes).flatMap((node) =>
    (node.sandboxes ?? []).filter(
      (one) => one.ready && one.netns !== null && networkOf(node, one, podCidr) === 'cilium',
    ),
  )
  return [
    moved.length === 0
      ? here.fine(`0 of ${running.length}`)
      : here.blocks(
          `these pods already have ${keepsRange({ podCidr }) ? 'interfaces of Cilium' : `addresses from ${podCidr}`}: ${firstFew(moved.map(podName))}`,
          "K3s uses a CNI configuration of Cilium. Look for it on the pods' nodes in /var/lib/rancher/k3s/agent/etc/cni/net.d",
        ),
  ]
}

/** Per node: whether flannel's tunnel is up, every pod is on flannel, and nothing of Cilium is left. */
export function podsOnFlannel(facts: Facts): Finding[] {
  return Object.values(facts.nodes).flatMap(({ name, network }) => {
    const tunnel = about("flannel's tunnel is up", name)
    const pods = about('every pod is on flannel', name)
    const leftovers = about('nothing of Cilium is left', name)
    const isUp = network.links.some((link) => link.name === flannelVxlan && link.up)
    const problem = podsOnFlannelProblem(facts, name, [])
    const left = ciliumAbsent.diff(facts, name, undefined)
    return [
      isUp
        ? tunnel.fine(flannelVxlan)
        : tunnel.blocks(`${flannelVxlan} does not exist or is DOWN`, "read K3s' log on the node: journalctl -u 'k3s*'"),
      problem === null ? pods.fine('yes') : pods.blocks(problem, seeEvents),
      left === null
        ? leftovers.fine('no interfaces, rules or files')
        : leftovers.blocks(`still to do: ${ciliumAbsent.render(left).summary}`, 'to see the details: migrate plan'),
    ]
  })
}

/**
 * Whether host ports and ServiceLB, which ports 80 and 443 depend on, will work with Cilium: through the portmap plugin,
 * or through Cilium if it replaces kube-proxy (docs/facts/cilium.md#host-ports).
 * @param nodePorts Cilium's range
 */
export function hostPorts(facts: Facts, inventory: Inventory, nodePorts: PortRange = nodePortsOf(facts)): Finding[] {
  const here = about('host ports and ServiceLB keep working')
  const pods = facts.kube.pods.filter((pod) => !pod.hostNetwork && portsOf(pod).length > 0)
  if (pods.length === 0) return [here.fine('no pod has a host port')]
  const used = portsNamed(pods)
  if (!inventory.cilium.kubeProxyReplacement) {
    const without = Object.values(facts.nodes).filter(({ host }) => host.commands.iptables === false)
    return [
      here.fine(`${used}; through the portmap plugin`),
      ...without.map(({ name }) =>
        about('the portmap plugin finds iptables', name).blocks(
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
  firstFew([
    ...new Set(
      pods.map((pod) => `${pod.namespace}/${pod.owner?.split('/')[1] ?? pod.name}: ${portsOf(pod).join(', ')}`),
    ),
  ])

const portsOf = (pod: Facts['kube']['pods'][number]): number[] => [
  ...new Set([
    ...pod.hostPorts,
    ...(pod.containerPorts ?? []).flatMap(({ hostPort }) => (hostPort === null ? [] : [hostPort])),
  ]),
]
