import { randomBytes } from 'node:crypto'
import ipaddr from 'ipaddr.js'
import type { z } from 'zod'
import { CommandFailedError, UnknownOutcomeError } from '../../access/ssh/errors.ts'
import type { Node, Nodes } from '../../access/ssh/node.ts'
import { hasEtcd } from '../../cluster/datastore/kind.ts'
import { type Backend, backendOf } from '../../cluster/flannel/network.ts'
import { clusterPace } from '../../cluster/host/pace.ts'
import { wireguardPort } from '../../cluster/values/like-flannel.ts'
import { portsOfValues } from '../../cluster/values/ports.ts'
import { allEnded } from '../../engine/all-ended.ts'
import type { Inventory } from '../../inventory/schema.ts'
import { apiAddress, isLoopback } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { PathsFacts } from './facts.ts'
import { askProbe, type probeRequests } from './requests.ts'

/** On a node of the usual pace: for a command, for one attempt, and for listeners that nobody ends. */
const [timeoutMs, attemptMs, listenMs] = [20_000, 3_000, 30_000]
/** On large clusters, each node tries only this many others. Every node is still tried from somewhere. */
const mostPeers = 11

/** The other nodes that this one tries: those that follow it. */
export function peersOf(names: readonly string[], name: string): string[] {
  const at = names.indexOf(name)
  return [...names.slice(at + 1), ...names.slice(0, at)].slice(0, mostPeers)
}

/** The node that follows this one: itself, if it is alone. */
export const nextNode = (names: readonly string[], name: string): string => peersOf(names, name)[0] ?? name

/** A port that must be open between nodes. */
interface Port {
  protocol: 'tcp' | 'udp' | 'icmp'
  port: number
  /** What needs it. */
  what: string
  /** Nothing listens there before Cilium is installed, so the node listens itself during the test. */
  ours: boolean
}

interface Target extends Port {
  from: string
  to: string
  address: string
}

/** The ports between two nodes, of K3s and of Cilium. */
function portsFor(fromMember: boolean, toServer: boolean, backend: Backend, tunnelPort: number): Port[] {
  const tcp = (port: number, what: string): Port => ({ protocol: 'tcp', port, what, ours: false })
  const udp = (port: number, what: string): Port => ({ protocol: 'udp', port, what, ours: true })
  const between = {
    vxlan: [udp(tunnelPort, "Cilium's tunnel")],
    'host-gw': [],
    // A firewall between the nodes never sees the tunnel. The step `proved` tries it.
    'wireguard-native': [udp(wireguardPort, "Cilium's WireGuard")],
  }
  return [
    ...between[backend],
    { protocol: 'tcp', port: 4240, what: "Cilium's health checks", ours: true },
    { protocol: 'icmp', port: 0, what: "Cilium's health checks", ours: false },
    tcp(10250, 'kubelet'),
    ...(toServer ? [tcp(6443, 'Kubernetes API')] : []),
    ...(fromMember && toServer ? [tcp(2379, 'etcd clients'), tcp(2380, 'etcd peers')] : []),
  ]
}

/** The node's address in Kubernetes, which Cilium uses too. */
const addressOf = (facts: Facts, name: string): string =>
  facts.kube.nodes.find((node) => node.name === name)?.internalIp ||
  facts.nodes[name]?.host.uplink?.address ||
  (facts.nodes[name]?.address ?? name)

/** The API's addresses during the move and with the values file, unless they are on loopback. */
export function apisToTry(cilium: Inventory['cilium']): { host: string; port: number }[] {
  const atEnd = { ...cilium, values: { ...cilium.wanted?.values, ...cilium.values } as typeof cilium.values }
  const byName = new Map([cilium, atEnd].map(apiAddress).map((one) => [`${one.host}:${one.port}`, one]))
  return [...byName.values()].filter(({ host }) => !isLoopback(host))
}

/** Which ports each node tries on which others. If the inventory sets an address for the API, every node tries that too. */
export function choosePaths(facts: Facts, cilium: Inventory['cilium']): Target[] {
  const names = Object.keys(facts.nodes)
  const isServer = (name: string) => facts.nodes[name]?.unit.role === 'server'
  const [isEtcd, backend] = [hasEtcd(facts), backendOf(facts)]
  const ofApi: Omit<Port, 'port'> = { protocol: 'tcp', what: 'Kubernetes API', ours: false }
  const api = apisToTry(cilium)
    .filter(({ host }) => ipaddr.isValid(host))
    .flatMap(({ host, port }) => names.map((from) => ({ ...ofApi, port, from, to: host, address: host })))
  const ofValues = portsOfValues(cilium, backend).map((one) => ({ ...one, ours: true }))
  const between = names.flatMap((from) =>
    peersOf(names, from).flatMap((to) => {
      const address = addressOf(facts, to)
      const ports = [...portsFor(isEtcd && isServer(from), isServer(to), backend, cilium.tunnelPort), ...ofValues]
      return ports.map((one) => ({ ...one, from, to, address }))
    }),
  )
  return [...between, ...api]
}

/** The paths to the ports that only the person's values need. Facts that were saved with other values have not tried them. */
export function pathsOfValues(facts: Facts, cilium: Inventory['cilium']): PathsFacts {
  const ports = portsOfValues(cilium, backendOf(facts))
  const idOf = ({ from, to, protocol, port }: Omit<Target, 'ours'>) => [from, to, protocol, port].join(' ')
  const tried = new Map(facts.paths?.map((path) => [idOf(path), path]))
  const why = 'the saved facts were collected for other Helm values of Cilium'
  return choosePaths(facts, cilium)
    .filter(({ protocol, port }) => ports.some((one) => one.protocol === protocol && one.port === port))
    .map(({ ours: _, ...path }) => tried.get(idOf(path)) ?? { ...path, outcome: 'not-tried', listening: false, why })
}

type AnswerTo<Name extends keyof typeof probeRequests> = z.infer<(typeof probeRequests)[Name]['answer']>

/** What one node has answered. `hasLasted`: it still listened when all had tried. `arrived`: UDP packets. */
type Output = AnswerTo<'listen-on-paths'> & AnswerTo<'try-paths'> & AnswerTo<'end-paths'>

/** @param outputs a text is why the node has none */
function judge(target: Target, id: number, outputs: ReadonlyMap<string, Output | string>): PathsFacts[number] {
  const { protocol, port, what, from, to, address } = target
  const [near = '', far = 'did not answer'] = [outputs.get(from), outputs.get(to)]
  const isThisPort = (one: Output['listening'][number]) => one.protocol === protocol && one.port === port
  const listened = typeof far !== 'string' && far.hasLasted && far.listening.some(isThisPort)
  const path = { from, to, address, protocol, port, what, listening: !target.ours || listened }
  // No node's name: findings are grouped by the reason.
  const notTried = (why: string) => ({ ...path, outcome: 'not-tried' as const, why })
  if (typeof near === 'string') return notTried(`the first node ${near}`)
  const outcome = near.tried.find((one) => one.id === id)?.outcome
  if (outcome === undefined || outcome === 'not-tried') return notTried('the first node reported no result')
  if (outcome !== 'sent') return { ...path, outcome, why: null }
  if (typeof far === 'string') return notTried(`the second node ${far}`)
  if (far.arrived.some((one) => one.port === port && one.from === from)) return { ...path, outcome: 'open', why: null }
  if (!far.hasLasted) return notTried('the second node stopped listening before all nodes had tried')
  if (!listened) return notTried('the second node could not listen for the test packet: the port is in use')
  return { ...path, outcome: 'lost', why: null }
}

/**
 * Tries the ports between all nodes. Where nothing listens yet, each node itself listens: from before the first attempt of any node
 * until after the last. Nothing stays on the nodes.
 */
export async function readPaths(nodes: Nodes, facts: Facts, cilium: Inventory['cilium']): Promise<PathsFacts> {
  const targets = choosePaths(facts, cilium).map((target, id) => ({ ...target, id }))
  if (targets.length === 0) return []
  const token = randomBytes(8).toString('hex')
  const pace = clusterPace(facts)
  const how = { mode: 'read', timeoutMs: timeoutMs * pace } as const
  const silent: Output = { listening: [], tried: [], hasLasted: false, arrived: [] }
  const outputs = new Map<string, Output | string>(Object.keys(facts.nodes).map((name) => [name, silent]))
  const onAll = (ask: (node: Node) => Promise<Partial<Output>>) =>
    allEnded(
      [...outputs].map(async ([name, before]) => {
        if (typeof before === 'string') return
        try {
          outputs.set(name, { ...before, ...(await ask(nodes.get(name))) })
        } catch (error) {
          if (error instanceof UnknownOutcomeError) outputs.set(name, 'did not answer')
          else if (error instanceof CommandFailedError) outputs.set(name, `failed: ${error.stderr.trim().slice(-200)}`)
          else throw error
        }
      }),
    )
  const [byFrom, byTo] = [Map.groupBy(targets, ({ from }) => from), Map.groupBy(targets, ({ to }) => to)]
  function listen(node: Node, forMs: number) {
    const own = (byTo.get(node.name) ?? []).filter(({ ours }) => ours)
    const ports = [...new Map(own.map(({ protocol, port }) => [`${protocol} ${port}`, { protocol, port }])).values()]
    const expected = own.filter(({ protocol }) => protocol === 'udp').length
    const address = addressOf(facts, node.name)
    return askProbe(node, 'listen-on-paths', { token, forMs, address, ports, expected }, how)
  }
  function attempt(node: Node) {
    const own = byFrom.get(node.name) ?? []
    const paths = own.map(({ id, protocol, address, port }) => ({ id, protocol, address, port }))
    return askProbe(node, 'try-paths', { token, node: node.name, paths, attemptMs: attemptMs * pace }, how)
  }
  // A node that has the program must not listen while others still wait for it.
  await onAll((node) => askProbe(node, 'end-paths', { token }, how))
  try {
    await onAll((node) => listen(node, listenMs * pace))
    await onAll(attempt)
  } finally {
    await onAll((node) => askProbe(node, 'end-paths', { token }, how))
  }
  return targets.map((target) => judge(target, target.id, outputs))
}
