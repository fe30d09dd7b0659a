import { InputError } from '../../base/errors.ts'
import { datastoreOf } from '../../cluster/datastore/kind.ts'
import { backendOf, ipv6PodRange } from '../../cluster/flannel/network.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { type Component, chooseComponents, components } from '../components.ts'
import type { LabDatastore } from '../datastores.ts'
import { checkHosts, type HostChoice } from '../hosts/choice.ts'
import { type Abilities, isKit } from '../kit.ts'
import { type PlannedNode, planNodes } from '../layout.ts'
import type { PodNetwork } from '../pod-network.ts'
import type { Scenario } from '../scenarios/scenario.ts'
import { type Shape, serversAndDatastore } from '../shape.ts'
import { kernelsOfNodes } from '../vm/choice.ts'
import { addressesOf } from './addresses.ts'
import { firewallOf } from './firewall.ts'
import { firewallsLike, hostDifferences, hostsLike } from './hosts.ts'
import { k3sFlagsOf } from './k3s-flags.ts'
import { placeholdersFor } from './workload.ts'

/** A lab that is like a cluster, and everything in which it is not. */
export interface Twin extends PodNetwork {
  servers: number
  agents: number
  datastore: LabDatastore
  iptables: 'nft' | 'legacy'
  /** Packaged components of K3s that the cluster does not run. */
  disabled: Component[]
  host: HostChoice
  scenario: Scenario
  /** For each node of the copy, the node of the cluster that it stands for. */
  originals: ReadonlyMap<string, NodeFacts>
  /** What was left out or made smaller, one sentence each. It is not tested by a rehearsal. */
  differences: string[]
}

/** A lab of four nodes runs on two cores. */
const mostNodes = 4
const mostServers = 3

/**
 * Plans a lab from the facts of a cluster: nodes and their roles, K3s' flags where they are, other programs' firewall
 * rules, and every workload with its labels, ports, Services and NetworkPolicies.
 * @param images names of the images that the nodes get
 * @param asked what must be otherwise than in the cluster
 * @throws InputError for a cluster or a shape that can't be copied
 */
export function twinOf(facts: Facts, k3s: Abilities, images: readonly string[] = [], asked: Shape = {}): Twin {
  const ofRole = (role: string) => Object.values(facts.nodes).filter(({ unit }) => unit.role === role)
  const [servers, agents] = [ofRole('server'), ofRole('agent')]
  if (servers.some(({ k3s }) => k3s.flags['flannel-backend']?.value === 'none')) {
    throw new InputError(`${facts.cluster} runs without flannel, and only a cluster on flannel can be copied`, {
      next: 'Try the runbook on a practice cluster that you have moved to Cilium: migrate lab up',
    })
  }
  const serverCount = countOf('servers', servers, asked.servers, asked.datastore === 'sqlite' ? 1 : mostServers)
  const agentCount = countOf('agents', agents, asked.agents, Math.max(0, mostNodes - serverCount))
  const nodes = planNodes(serverCount, agentCount)
  const copied = [...servers.slice(0, serverCount), ...agents.slice(0, agentCount)]
  const pairs = nodes.flatMap((node, at) => {
    const original = copied[at]
    return original === undefined ? [] : [{ node, original }]
  })
  const addresses = addressesOf(facts, pairs)
  const flags = new Map(pairs.map(({ node, original }) => [node.name, k3sFlagsOf(original, k3s.fixedFlags)]))
  const firewall = firewallOf(copied[0], addresses)
  const isSet = (flag: string) => servers.some(({ k3s }) => k3s.flags[flag]?.value === 'true')
  const off = servers.flatMap(({ k3s }) => k3s.disabled?.map(({ value }) => value) ?? [])
  // The helm controller installs Traefik.
  if (isSet('disable-helm-controller')) off.push('traefik')
  const disabled = components.filter((component) => off.includes(component))
  const { running, lacking } = chooseComponents(images, disabled)
  const workload = placeholdersFor(facts.kube, addresses, running)
  const original = datastoreOf(facts)
  const wanted = asked.datastore ?? (original === 'etcd' ? original : undefined)
  const { datastore } = serversAndDatastore({ servers: serverCount, datastore: wanted }, k3s)
  const backend = copied[0]?.netfilter.defaultBackend ?? 'nft'
  const iptables = asked.iptables ?? backend
  const originals = new Map(pairs.map(({ node, original }) => [node.name, original]))
  const host = isKit(k3s) ? (asked.host ?? new Map()) : hostsLike(originals, asked.host)
  const kinds = checkHosts(host, nodes, k3s)
  const differences = [
    ...(datastore === original ? [] : [`the cluster's datastore is ${original}, the copy's is ${datastore}`]),
    ...(iptables === backend ? [] : [`the cluster has iptables-${backend}, the copy has iptables-${iptables}`]),
    ...sizeDifference(servers.length, agents.length, nodes),
    ...hostDifferences(originals, kinds, kernelsOfNodes(asked.vm ?? new Map(), nodes)),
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
    files: firewall.files,
    firewalls: firewallsLike(originals, kinds, rangesOf(servers[0])),
    withoutKubeRouter: isSet('disable-network-policy'),
    k3sFlags: (node) => flags.get(node)?.own ?? { execStart: [], config: [], dropIns: {} },
    workload: (names, images) => workload.of(names.length, images),
  }
  const network = { flannelBackend: backendOf(facts), dualStack: ipv6PodRange(facts) !== undefined }
  return {
    servers: serverCount,
    agents: agentCount,
    ...network,
    datastore,
    iptables,
    disabled,
    host,
    scenario,
    originals,
    differences,
  }
}

/** Of pods and Services. */
const rangesOf = (server: NodeFacts | undefined): string[] =>
  ['cluster-cidr', 'service-cidr'].flatMap((flag) => server?.k3s.flags[flag]?.value.split(',') ?? [])

/** Each node of the copy has an original. */
function countOf(role: string, originals: readonly unknown[], asked: number | undefined, most: number): number {
  if (asked === undefined) return Math.min(originals.length, most)
  if (asked <= originals.length) return asked
  throw new InputError(`--${role} ${asked}: the cluster has only ${originals.length}`, {
    next: `Use at most --${role} ${originals.length}, or leave it out.`,
  })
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
