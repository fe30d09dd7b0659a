import { parseYaml, sameValues } from '../../base/yaml-text.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { firstFew } from '../../model/steps/finding.ts'
import { admittedLabel, hasLabels, labelsOf, stageAnnotation } from './labels.ts'

/** How packets travel between pods of different nodes. native: as they are, through routes. tunnel: inside VXLAN packets. */
export type RoutingMode = 'native' | 'tunnel'

/*
 * What is wrong with Cilium, in a phrase that a person reads while waiting; null: nothing.
 */

/** The stage of the migration that values belong to. Agents with another annotation still run with older values. */
export const stageOf = (values: string): unknown => parseYaml(values)?.podAnnotations?.[stageAnnotation]

/** Whether a run of migrate wrote the values of the installed Cilium. */
export const isInstalledByRun = ({ kube: { cilium } }: Facts): boolean =>
  cilium.chart !== null && stageOf(cilium.chart.values) !== undefined

/** Nodes on which agents with these values run: all, or only those that are admitted. */
export function nodesOfAgents(facts: Facts, values: string): string[] {
  const isRestricted = hasLabels(parseYaml(values)?.nodeSelector, admittedLabel)
  return isRestricted ? admittedNodes(facts) : Object.keys(facts.nodes)
}

export const admittedNodes = (facts: Facts): string[] =>
  Object.keys(facts.nodes).filter((name) => hasLabels(labelsOf(facts, name), admittedLabel))

const noApi = ({ kube }: Facts): string => `the API does not answer: ${kube.error ?? 'no reason given'}`

/** Names a crash, because waiting will not end it. */
function waitingNote(agents: Facts['kube']['cilium']['agents']): string {
  const waiting = agents.find((agent) => agent.waiting !== null)
  return waiting ? ` (${waiting.node}: ${waiting.ended ?? waiting.waiting})` : ''
}

/** Why K3s' Job does not get on with its work: else a chart that can't be reached would look like a slow start. */
function helmNote({ pods }: Facts['kube']): string {
  const isJob = ({ namespace, owner }: (typeof pods)[number]) =>
    namespace === 'kube-system' && owner === 'Job/helm-install-cilium'
  const failing = pods.find((pod) => isJob(pod) && /BackOff|Err/.test(pod.waiting ?? ''))
  return failing ? ` (helm: ${failing.waiting}. See: kubectl -n kube-system logs job/helm-install-cilium)` : ''
}

/** Whether Cilium runs with these values on every node that they allow. */
export function ciliumProblem(facts: Facts, values: string): string | null {
  const { cilium } = facts.kube
  if (!facts.kube.reachable) return noApi(facts)
  if (!cilium.daemonSet || !cilium.chart) return `Cilium is not installed yet${helmNote(facts.kube)}`
  // The API keeps the agent's pod of a node that is gone.
  const agents = cilium.agents.filter((agent) => facts.nodes[agent.node] !== undefined)
  const note = waitingNote(agents)
  const { desired, ready, updated, generation, observed } = cilium.daemonSet
  if (!sameValues(cilium.chart.values, values)) return "Cilium's Helm release does not have the planned values"
  if (observed < generation || desired === 0) return 'the DaemonSet has not started the agents yet'
  const stage = stageOf(values)
  const outdated = agents.filter((agent) => agent.annotations[stageAnnotation] !== stage).length
  if (outdated > 0)
    return `${desired - outdated} of ${desired} agents run with the new values${note || helmNote(facts.kube)}`
  if (updated < desired) return `${updated} of ${desired} agents are updated${note}`
  if (ready < desired) return `${ready} of ${desired} agents are ready${note}`
  const names = nodesOfAgents(facts, values)
  if (desired < names.length) return `${desired} of ${names.length} nodes have an agent`
  if (cilium.operatorReady === 0) return "Cilium's operator is not ready"
  const without = names.filter((name) => !hasPodRange(facts, name))
  return without.length > 0 ? `no pod range yet for ${firstFew(without)}` : null
}

/** Whether Cilium runs with these values on one node, whatever the others do. */
export function agentProblem(facts: Facts, name: string, values: string): string | null {
  if (!facts.kube.reachable) return noApi(facts)
  const stage = stageOf(values)
  const agent = facts.kube.cilium.agents.find(
    ({ node, annotations }) => node === name && annotations[stageAnnotation] === stage,
  )
  if (!agent) return 'the agent has not started yet'
  if (!agent.ready) return agent.ended ?? agent.waiting ?? 'the agent is not ready yet'
  return hasPodRange(facts, name) ? null : 'the node has no pod range yet'
}

const hasPodRange = (facts: Facts, name: string): boolean =>
  facts.kube.cilium.nodes.some((node) => node.name === name && node.podCidrs.length > 0)

/** Whether every node has a ready agent that was made from the DaemonSet's present template. */
export function agentsProblem(facts: Facts): string | null {
  const { daemonSet, agents } = facts.kube.cilium
  if (!facts.kube.reachable) return noApi(facts)
  if (!daemonSet) return "Cilium's DaemonSet does not exist"
  const { desired, ready, updated, generation, observed } = daemonSet
  if (observed < generation) return 'the DaemonSet has not started the agents yet'
  const wanted = Math.max(desired, Object.keys(facts.nodes).length)
  if (updated < wanted) return `${updated} of ${wanted} agents are updated${waitingNote(agents)}`
  return ready < wanted ? `${ready} of ${wanted} agents are ready${waitingNote(agents)}` : null
}

/** Kubernetes does not see a tunnel that is down because its port is taken. */
export function tunnelProblem(facts: Facts, tunnelPort: number, names = Object.keys(facts.nodes)): string | null {
  for (const node of Object.values(facts.nodes)) {
    if (!names.includes(node.name)) continue
    const link = node.network.links.find((candidate) => candidate.name === 'cilium_vxlan')
    if (!link) return `${node.name}: the interface cilium_vxlan does not exist`
    if (!link.up) return `${node.name}: cilium_vxlan is DOWN (does something else use UDP port ${tunnelPort}?)`
    if (link.vxlanPort !== null && link.vxlanPort !== tunnelPort)
      return `${node.name}: cilium_vxlan uses UDP port ${link.vxlanPort}, not ${tunnelPort}`
  }
  return null
}

/** Whether the nodes have the interfaces that the installed Cilium's ConfigMap asks for. */
export function linksProblem(facts: Facts, tunnelPort: number, names = Object.keys(facts.nodes)): string | null {
  const { config } = facts.kube.cilium
  const hasWireguard = (name: string) =>
    facts.nodes[name]?.network.links.some((link) => link.name === 'cilium_wg0' && link.up) ?? true
  const without = config?.['enable-wireguard'] === 'true' ? names.find((name) => !hasWireguard(name)) : undefined
  if (without !== undefined) return `${without}: the interface cilium_wg0 is missing or DOWN`
  return config?.['routing-mode'] === 'native' ? null : tunnelProblem(facts, tunnelPort, names)
}

/**
 * Whether every node routes to the other nodes' pods in this mode. Looks at links and routes, which an agent makes when
 * it starts, not at values. Routes of the other mode must be gone: some agents leave them (cilium#41811).
 */
export function routingProblem(facts: Facts, mode: RoutingMode, tunnelPort: number): string | null {
  const nodes = Object.values(facts.nodes)
  // An egress gateway keeps the tunnel, also with native routing. Older releases have the second key.
  const keys = ['enable-egress-gateway', 'enable-ipv4-egress-gateway']
  if (mode === 'native' && !keys.some((key) => facts.kube.cilium.config?.[key] === 'true')) {
    const withTunnel = nodes.find(({ network }) => network.links.some(({ name }) => name === 'cilium_vxlan'))
    if (withTunnel) return `${withTunnel.name}: the interface cilium_vxlan still exists`
  }
  const link = mode === 'tunnel' ? tunnelProblem(facts, tunnelPort) : null
  return link ?? nodes.map((node) => routesProblem(facts, node, mode)).find((one) => one !== null) ?? null
}

function routesProblem(facts: Facts, { name, network }: NodeFacts, mode: RoutingMode): string | null {
  const nodes = new Map(facts.kube.nodes.map((one) => [one.name, one]))
  const routesTo = Map.groupBy(network.routes, (route) => route.slice(0, route.indexOf(' ')))
  for (const other of facts.kube.cilium.nodes.filter((one) => one.name !== name)) {
    const node = nodes.get(other.name)
    for (const range of other.podCidrs) {
      const address = range.includes(':') ? node?.internalIp6 : node?.internalIp
      const routes = routesTo.get(range) ?? []
      const wanted =
        mode === 'tunnel'
          ? routes.filter((route) => / dev cilium_host( |$)/.test(route))
          : routes.filter((route) => route.startsWith(`${range} via ${address} `))
      if (wanted.length === 0)
        return `${name}: no route to ${range} (pods on ${other.name}) through ${mode === 'tunnel' ? 'cilium_host' : address}`
      const old = routes.find((route) => !wanted.includes(route))
      if (old !== undefined) return `${name}: a route of the former routing mode still exists: ${old}`
    }
  }
  return null
}
