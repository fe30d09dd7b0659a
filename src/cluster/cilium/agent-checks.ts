import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, firstFew } from '../../model/steps/finding.ts'
import { ciliumProblem, linksProblem, nodesOfAgents } from './health.ts'

const ciliumAgents = about('cilium-agents', 'every node has a Cilium agent')
const ciliumHealthy = about('cilium-healthy', 'Cilium is healthy where it runs')

/** Whether Cilium's DaemonSet covers every node. A node without an agent would keep its old routes. */
export function agentsEverywhere({ kube, nodes }: Facts): Finding {
  const [desired, wanted] = [kube.cilium.daemonSet?.desired ?? 0, Object.keys(nodes).length]
  if (desired >= wanted) return ciliumAgents.fine(`${desired} agents`)
  return ciliumAgents.blocks(
    `Cilium's DaemonSet has agents on ${desired} of ${wanted} nodes`,
    "find the node without a Cilium agent: kubectl -n kube-system get pods -o wide -l k8s-app=cilium. Then correct the DaemonSet's nodeSelector or tolerations",
  )
}

export const readAgentLog = "read the agents' log: kubectl -n kube-system logs -l k8s-app=cilium --prefix --tail=100"

/** Whether Cilium's agents are ready on the nodes where they run so far, and their tunnels are up. */
export function agentsHealthy(facts: Facts, tunnelPort: number): Finding[] {
  const values = facts.kube.cilium.chart?.values ?? ''
  const names = nodesOfAgents(facts, values)
  const problem = ciliumProblem(facts, values) ?? linksProblem(facts, tunnelPort, names)
  return [ciliumHealthy.blocksIf(problem, readAgentLog, firstFew(names))]
}

export const ciliumBroken = about('cilium-broken', 'Cilium does not work')

/**
 * Blocks the recovery from a failing Cilium where Cilium works. A silent node or API may be the trouble itself. Beside flannel on the
 * same port all agents are ready, but their tunnels are down.
 */
export function ciliumFails({ silent = {}, kube, nodes }: Facts): Finding {
  const { daemonSet } = kube.cilium
  const isReady = daemonSet !== null && daemonSet.desired > 0 && daemonSet.ready === daemonSet.desired
  if (!kube.reachable || Object.keys(silent).length > 0 || !isReady)
    return ciliumBroken.fine('an agent is not ready, or a node or the API does not answer')
  const withoutTunnel = Object.values(nodes).filter(({ network }) =>
    network.links.some(({ name, up }) => name === 'cilium_vxlan' && !up),
  )
  return withoutTunnel.length > 0
    ? ciliumBroken.fine(`cilium_vxlan is DOWN on ${firstFew(withoutTunnel.map(({ name }) => name))}`)
    : ciliumBroken.blocks(
        `Cilium works: every node answers, and all ${daemonSet.ready} agents are ready`,
        'to replace a working Cilium with flannel: migrate plan --runbook cilium-to-flannel',
      )
}
