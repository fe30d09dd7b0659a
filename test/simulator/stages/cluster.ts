/** A cluster that has moved to Cilium, the nodes that come and go there, and which values its agents really run. */
import { isDeepStrictEqual } from 'node:util'
import { inventoryOf } from '../base.ts'
import { inPlace } from '../campaign.ts'
import { agentSettings, configOf } from '../cluster/cilium.ts'
import { reconcile, start } from '../cluster/evolve.ts'
import { addressOf, makeCluster, makeNode, pod } from '../cluster/make.ts'
import { type ClusterState, kubeletLives } from '../cluster/state.ts'
import { Site } from '../owner/site.ts'
import { Simulation } from '../simulation.ts'

/** s1, a1 and a2 on flannel. */
export function onFlannel(order = inPlace.order): Site {
  const scenario = { ...inPlace, servers: 1, agents: 2, hostPort: false, order }
  return new Site(new Simulation(makeCluster(scenario, 1)), inventoryOf(scenario))
}

/** After a move without a values file, on a machine that has no run of it. */
export async function moved(): Promise<Site> {
  const site = onFlannel()
  const error = await site.type('run')
  if (error !== null) throw new Error(error)
  site.runs = []
  site.simulation.trace = []
  return site
}

export const plain = { envoy: { enabled: false }, hubble: { enabled: false } }

/** The stage `settings` changes the pods' template, and the stage `unproved` only cilium-config. */
export const twoStages = { ...plain, podLabels: { team: 'net' }, extraConfig: { 'some-option': 'on' } }

function edit(site: Site, more: object): Site {
  const inventory = { ...site.inventory, ...more }
  const digests = [JSON.stringify([inventory.nodes.map(({ name }) => name), inventory.cilium.wanted?.values])]
  return Object.assign(site, { inventory: { ...inventory, digests } })
}

export const withValues = (site: Site, values: object): Site =>
  edit(site, { cilium: { ...site.inventory.cilium, wanted: { file: 'values.yaml', values, lines: {}, release: {} } } })

/** The owner writes the cluster's nodes into the inventory. */
export function listNodes(site: Site): Site {
  const { nodes: listed, canary } = site.inventory
  const nodes = Object.values(site.state.nodes).map(
    ({ name, address, role }) => listed.find((one) => one.name === name) ?? { ...listed[0], name, address, role },
  )
  return edit(site, { nodes, canary: canary in site.state.nodes ? canary : nodes.at(-1).name })
}

/** The owner accepts that the newest run's rollback leaves these nodes without kube-proxy. */
export function leaveBehind({ runs: [run] }: Site, ...nodes: string[]): void {
  const accept = [...run.of.inventory.accept, ...nodes.map((name) => `node-left-behind:${name}`)]
  run.of = { ...run.of, inventory: { ...run.of.inventory, accept } }
}

/** A new agent, such as a3, with a pod. */
export function join(state: ClusterState, name: string): void {
  const index = Number(name.slice(1))
  const node = { ...makeNode(name, index, 'agent', 'nowhere'), address: addressOf(index), joinedMs: state.nowMs }
  const { links, routes, rules, tables, ipsets } = node
  state.boot[name] = structuredClone({ links, routes, rules, tables, ipsets })
  state.nodes[name] = node
  state.pods.push(pod('shop', `web-${name}`, name, { app: 'web' }))
  start(state, node)
  reconcile(state)
}

/** The nodes that are up, and whose agent runs other values than these. One that has no running agent runs none. */
export function nodesWithOther({ nodes, cilium }: ClusterState, values: string): string[] {
  const [{ template }, { data }] = [agentSettings(values), configOf(values)]
  return Object.entries(cilium.agents)
    .filter(([name, agent]) => kubeletLives(nodes[name]) && agent.ready && !agent.terminating)
    .filter(([, agent]) => agent.template !== template || !isDeepStrictEqual(agent.config, data))
    .map(([name]) => name)
}

export const nodesWithoutAgent = ({ nodes, cilium }: ClusterState): string[] =>
  Object.values(nodes).flatMap(({ name, powered }) => (powered && !cilium.agents[name]?.ready ? name : []))
