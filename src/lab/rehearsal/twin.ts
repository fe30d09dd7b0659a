import { datastoreOf } from '../../cluster/datastore/kind.ts'
import type { Facts } from '../../cluster/facts/facts.ts'
import { type Component, chooseComponents, components } from '../components.ts'
import { type PlannedNode, planNodes } from '../layout.ts'
import type { Scenario } from '../scenarios/scenario.ts'
import { type LabDatastore, serversAndDatastore } from '../shape.ts'
import { addressesOf } from './addresses.ts'
import { firewallOf } from './firewall.ts'
import { disabledOn, k3sFlagsOf } from './k3s-flags.ts'
import { workloadOf } from './workload.ts'

/** A lab that is like a cluster, and everything in which it is not. */
export interface Twin {
  servers: number
  agents: number
  datastore: LabDatastore
  iptables: 'nft' | 'legacy'
  /** Packaged components of K3s that the cluster does not run. */
  disabled: Component[]
  scenario: Scenario
  /** What was left out or made smaller, one sentence each. It is not proved by a rehearsal. */
  differences: string[]
}

/** A lab of four nodes runs on two cores. */
const mostNodes = 4
const mostServers = 3

/**
 * Plans a lab from the facts of a cluster: nodes and their roles, K3s' flags where they are, other programs' firewall
 * rules, and every workload with its labels, ports, Services and NetworkPolicies.
 * @param real whether the lab runs a real K3s. The stand-in always has the default range for Services
 * @param images names of the images that a real K3s gets
 */
export function twinOf(facts: Facts, real: boolean, images: readonly string[] = []): Twin {
  const ofRole = (role: string) => Object.values(facts.nodes).filter(({ unit }) => unit.role === role)
  const [servers, agents] = [ofRole('server'), ofRole('agent')]
  const serverCount = Math.min(servers.length, mostServers)
  const agentCount = Math.min(agents.length, mostNodes - serverCount)
  const nodes = planNodes(serverCount, agentCount)
  const copied = [...servers.slice(0, serverCount), ...agents.slice(0, agentCount)]
  const pairs = nodes.flatMap((node, at) => {
    const original = copied[at]
    return original === undefined ? [] : [{ node, original }]
  })
  const addresses = addressesOf(facts, pairs)
  const flags = new Map(pairs.map(({ node, original }) => [node.name, k3sFlagsOf(original, real)]))
  const firewall = firewallOf(copied[0], addresses)
  const isSet = (flag: string) => servers.some(({ k3s }) => k3s.flags[flag]?.value === 'true')
  const off = servers.flatMap(disabledOn)
  // The helm controller installs Traefik.
  if (isSet('disable-helm-controller')) off.push('traefik')
  const disabled = components.filter((component) => off.includes(component))
  const { running, lacking } = chooseComponents(images, disabled)
  const workload = workloadOf(facts.kube, addresses, running)
  const original = datastoreOf(facts)
  const asked = { servers: serverCount, datastore: original === 'etcd' ? original : undefined }
  const { datastore } = serversAndDatastore(asked, real)
  const differences = [
    ...(datastore === original ? [] : [`the cluster's datastore is ${original}, the copy's is ${datastore}`]),
    ...sizeDifference(servers.length, agents.length, nodes),
    ...listed(
      'flags of K3s that are not copied',
      [...flags.values()].flatMap(({ left }) => left),
    ),
    ...listed(
      'packaged components of K3s that the copy does not run',
      lacking.map(({ component }) => component),
    ),
    ...firewall.differences,
    ...workload.differences,
  ]
  const scenario: Scenario = {
    summary: `a copy of ${facts.cluster}`,
    minNodes: 1,
    real: true,
    files: firewall.files,
    withoutKubeRouter: isSet('disable-network-policy'),
    k3sFlags: (node) => flags.get(node)?.own ?? { execStart: [], config: [], dropIns: {} },
    workload: (names, images) => workload.of(names.length, images),
  }
  const iptables = copied[0]?.netfilter.defaultBackend ?? 'nft'
  return { servers: serverCount, agents: agentCount, datastore, iptables, disabled, scenario, differences }
}

function sizeDifference(servers: number, agents: number, nodes: readonly PlannedNode[]): string[] {
  if (nodes.length === servers + agents) return []
  const count = (role: string) => nodes.filter((node) => node.role === role).length
  return [
    `the cluster has ${servers} servers and ${agents} agents, the copy has ${count('server')} and ${count('agent')}`,
  ]
}

/** One sentence with all names, or none. */
export const listed = (what: string, names: readonly string[]): string[] =>
  names.length === 0 ? [] : [`${what}: ${[...new Set(names)].sort().join(', ')}`]
