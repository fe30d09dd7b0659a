/** Which network carries a node's pods. Pure. */

import type { Finding } from '../../engine/model.ts'
import type { Move } from '../../inventory/move.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { type About, about, firstFew, namesOf } from '../../model/steps/finding.ts'
import type { Sandbox } from '../pods/containerd.ts'
import { namespacedName } from '../pods/namespaced-name.ts'
import { moveProblem } from '../pods/readiness.ts'
import type { Pod } from '../pods/turns.ts'
import { readAgentLog } from './agent-checks.ts'
import { linksProblem, routingProblem } from './health.ts'
import { networkOf } from './kept-range.ts'

const ciliumRoutes = about('cilium-routes', "every node has routes to the other nodes' pods")
const ciliumTunnel = about('cilium-tunnel', "Cilium's tunnel is up on every node")
const noPodYet = about('no-pod-on-cilium', 'no pod is on Cilium yet')
const podsOnCiliumCheck = about('pods-on-cilium', 'every pod is on Cilium')

export type Network = 'cilium' | 'flannel'

/** Ready sandboxes on this network. Pods with hostNetwork have no network namespace, and never move. */
export function sandboxesOn(facts: Facts, target: string, network: Network, move: Move): Sandbox[] {
  const node = facts.nodes[target]
  return (
    node?.sandboxes?.filter((one) => one.ready && one.netns !== null && networkOf(node, one, move) === network) ?? []
  )
}

/**
 * Why the pods of a node are not all on this network, or null. Each pod is compared with its sandbox, because the API
 * can be late. A pod without a sandbox is on no network: nobody waits for one that never starts.
 * @param ready pods that must be ready, as `namespace/name`
 */
export function podsProblem(
  facts: Facts,
  target: string,
  network: Network,
  move: Move,
  ready: readonly string[],
): string | null {
  const left = sandboxesOn(facts, target, network === 'cilium' ? 'flannel' : 'cilium', move)
  const waiting = moveProblem(facts, target, left, ready)
  if (waiting !== null || network === 'flannel') return waiting
  const [unmanaged] = withoutEndpoint(facts, target).filter(({ namespace }) => namespace === 'kube-system')
  return unmanaged ? `${namespacedName(unmanaged)} has no CiliumEndpoint with its address yet` : null
}

/**
 * Ready pods of a node that Cilium does not list with their addresses. Counts can mislead.
 * The owner of a namespace can keep such objects out, with a ResourceQuota.
 */
export function withoutEndpoint({ kube: { pods, cilium } }: Facts, target: string): Pod[] {
  const listed = new Set(cilium.endpoints.map((one) => `${namespacedName(one)} ${one.ip}`))
  return pods.filter(
    (pod) => pod.node === target && pod.ready && !pod.hostNetwork && !listed.has(`${namespacedName(pod)} ${pod.ip}`),
  )
}

/** An agent lists a new pod within seconds. */
const listedWithinMs = 60_000

function endpointsListed(here: About, facts: Facts, name: string): Finding {
  const unlisted = withoutEndpoint(facts, name)
  if (unlisted.length === 0) return here.fine('yes')
  const detail = `Cilium has no CiliumEndpoint for ${firstFew(unlisted.map(namespacedName))}: policies do not recognise these pods on other nodes`
  const fix = 'look for a ResourceQuota in their namespaces that forbids the objects: kubectl get resourcequotas -A'
  const { nodes, policies, cilium } = facts.kube
  const hasPolicies = [policies, cilium.policies, cilium.rules].some((some) => some?.length)
  const old = unlisted.filter(
    ({ startedMs }) => startedMs !== null && startedMs + listedWithinMs < Date.parse(facts.readAt),
  )
  return old.length > 0 && nodes.length > 1 && hasPolicies
    ? here.harms(namesOf('pods-unknown', [...new Set(old.map(({ namespace }) => namespace))]), detail, fix)
    : here.warns(detail, fix)
}

/** Whether every pod of these nodes is on Cilium's network, and the nodes reach each other's pods. */
export function podsOnCilium(
  facts: Facts,
  move: Move,
  tunnelPort: number,
  names: readonly string[] = Object.keys(facts.nodes),
): Finding[] {
  const pods = names.map((name) => {
    const here = podsOnCiliumCheck.on(name)
    const problem = podsProblem(facts, name, 'cilium', move, [])
    return problem === null ? endpointsListed(here, facts, name) : here.blocks(problem, seeEvents)
  })
  const connected = nodesConnected(facts, tunnelPort)
  // A node that the inventory lacks was not read. Another check names it.
  const isAll = facts.kube.nodes.every(({ name }) => facts.nodes[name] !== undefined)
  return isAll || connected.level !== 'fine' ? [...pods, connected] : pods
}

export const seeEvents = "read the pods' events: kubectl get events -A --field-selector involvedObject.kind=Pod"

function nodesConnected(facts: Facts, tunnelPort: number): Finding {
  const { config } = facts.kube.cilium
  if (config?.['routing-mode'] === 'native') {
    if (config['auto-direct-node-routes'] === 'false')
      return ciliumRoutes.unsure(
        'Cilium is not set up to write these routes, so migrate did not check them',
        'see whether pods on different nodes connect',
      )
    return ciliumRoutes.blocksIf(routingProblem(facts, 'native', tunnelPort), readAgentLog, 'native routing')
  }
  const here = ciliumTunnel
  if (config?.['tunnel-protocol'] === 'geneve') {
    const down = Object.values(facts.nodes).find(
      ({ network }) => !network.links.some(({ name, up }) => name === 'cilium_geneve' && up),
    )
    return down ? here.blocks(`${down.name}: cilium_geneve is missing or DOWN`, readAgentLog) : here.fine('Geneve')
  }
  return here.blocksIf(
    linksProblem(facts, tunnelPort),
    "on that node: ip link delete cilium_vxlan. Then delete the node's Cilium agent pod, so that the agent restarts",
    `UDP ${tunnelPort}`,
  )
}

/**
 * Whether Cilium runs but no pod uses it yet, so nothing has changed for the pods. Read from the nodes: in the API, a pod
 * that never starts can have any address.
 */
export function noPodOnCilium(facts: Facts, move: Move): Finding[] {
  const nodes = Object.values(facts.nodes)
  const silent = nodes.filter(({ sandboxes }) => sandboxes === null)
  if (silent.length > 0)
    return [
      noPodYet.unknown(
        `containerd does not answer on ${firstFew(silent.map(({ name }) => name))}`,
        "read K3s' log there: journalctl -u 'k3s*'",
      ),
    ]
  const running = nodes.flatMap(({ sandboxes }) => (sandboxes ?? []).filter(({ ready }) => ready))
  const moved = Object.keys(facts.nodes).flatMap((name) => sandboxesOn(facts, name, 'cilium', move))
  return [
    moved.length === 0
      ? noPodYet.fine(`0 of ${running.length}`)
      : noPodYet.blocks(
          `these pods already have ${move.kind === 'in-place' ? 'interfaces of Cilium' : `addresses from ${move.podCidr}`}: ${firstFew(moved.map(namespacedName))}`,
          "K3s uses a CNI configuration of Cilium. Look for that file on the pods' nodes in /var/lib/rancher/k3s/agent/etc/cni/net.d",
        ),
  ]
}

const hasEndpoint = (link: string): boolean => /^lxc[0-9a-f]{12}$/.test(link)

export const hasCiliumPods = ({ network }: NodeFacts): boolean => network.links.some(({ name }) => hasEndpoint(name))

/**
 * The node has booted with flannel, and its new keeper has followed the cluster to Cilium, which moves no pod without an endpoint. A
 * pod that starts in the trial looks the same for a moment.
 */
export const hasStrayPods = ({ handover }: NodeFacts): boolean =>
  handover?.network === 'cilium' && !handover.committed && !handover.bridged.every(hasEndpoint)
