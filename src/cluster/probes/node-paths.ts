import { randomBytes } from 'node:crypto'
import ipaddr from 'ipaddr.js'
import { z } from 'zod'
import type { Nodes } from '../../access/ssh/node.ts'
import { shellFile } from '../../base/shell-file.ts'
import { allEnded } from '../../engine/task.ts'
import type { Inventory } from '../../inventory/schema.ts'
import { apiAddress, isLoopback } from '../../inventory/schema.ts'
import { hasEtcd } from '../datastore/kind.ts'
import type { Facts } from '../facts/facts.ts'
import { type Backend, backendOf } from '../flannel/network.ts'
import { clusterPace } from '../host/pace.ts'
import { wireguardPort } from '../values/like-flannel.ts'
import { type PathsFacts, pathOutcomes } from './facts.ts'

const pathsScript = shellFile(import.meta.url, './try-paths.sh')

/** On a node of the usual pace: for a command, for one attempt, and for listeners that nobody ends. */
const [timeoutMs, attemptS, listenS] = [20_000, 3, 30]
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
  /** Nothing listens there before Cilium is installed, so the script listens itself during the test. */
  ours: boolean
}

interface Target extends Port {
  from: string
  to: string
  address: string
}

/** The ports between two nodes, of K3s and of Cilium: docs/facts/k3s.md#ports, docs/facts/cilium.md#ports */
function portsFor(
  fromMember: boolean,
  toServer: boolean,
  backend: Backend,
  { tunnelPort, hubble }: Inventory['cilium'],
): Port[] {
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
    ...(hubble ? [{ protocol: 'tcp', port: 4244, what: 'Hubble', ours: true } as const] : []),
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
  const api = apisToTry(cilium).flatMap(({ host, port }): Target[] =>
    !ipaddr.isValid(host)
      ? []
      : names.map((from) => ({
          protocol: 'tcp',
          port,
          what: 'Kubernetes API',
          ours: false,
          from,
          to: host,
          address: host,
        })),
  )
  const between = names.flatMap((from) =>
    peersOf(names, from).flatMap((to) => {
      const address = addressOf(facts, to)
      return portsFor(isEtcd && isServer(from), isServer(to), backend, cilium).map((one) => ({
        ...one,
        from,
        to,
        address,
      }))
    }),
  )
  return [...between, ...api]
}

/** The output of one node's script. */
interface Output {
  /** By `PROTOCOL:PORT`: whether the script could listen there. */
  listening: Map<string, boolean>
  /** Outcomes by the number of the target. */
  tries: Map<number, PathsFacts[number]['outcome']>
  /** UDP packets that arrived: `PORT SENDER`. */
  arrived: Set<string>
  /** The numbers of the targets to which UDP packets were sent. */
  sent: Set<number>
  /** Whether the node still listened when all had tried. */
  hasLasted: boolean
}

const outcome = z.enum(pathOutcomes)

/** Reads the output of try-paths.sh. Other lines are ignored, such as a greeting at login. */
export function parsePaths(stdout: string, token: string): Output {
  const output: Output = {
    listening: new Map(),
    tries: new Map(),
    arrived: new Set(),
    sent: new Set(),
    hasLasted: false,
  }
  for (const line of stdout.split('\n')) {
    const [word, first = '', second = '', third = ''] = line.split(' ')
    if (word === 'listening') output.listening.set(`${first}:${second}`, third === 'yes')
    else if (word === 'try' && outcome.safeParse(second).success) output.tries.set(Number(first), outcome.parse(second))
    else if (word === 'sent') output.sent.add(Number(first))
    else if (word === 'lasted') output.hasLasted = true
    else if (word === 'arrived' && second === token) output.arrived.add(`${first} ${third}`)
  }
  return output
}

function judge(target: Target, id: number, outputs: ReadonlyMap<string, Output>): PathsFacts[number] {
  const { protocol, port, what, from, to, address } = target
  const [near, far] = [outputs.get(from), outputs.get(to)]
  const listening = !target.ours || (far?.hasLasted === true && far.listening.get(`${protocol}:${port}`) === true)
  const path = { from, to, address, protocol, port, what, listening }
  // No node's name: findings are grouped by the reason.
  const notTried = (why: string) => ({ ...path, outcome: 'not-tried' as const, why })
  if (!near) return notTried('the first node did not answer')
  if (protocol === 'udp') {
    if (far?.arrived.has(`${port} ${from}`)) return { ...path, outcome: 'open', why: null }
    if (!far) return notTried('the second node did not answer')
    if (!far.hasLasted) return notTried('the second node stopped listening before all nodes had tried')
    if (!listening)
      return notTried(
        'the second node could not listen there: the port is in use, or systemd-socket-activate is missing',
      )
    return near.sent.has(id) ? { ...path, outcome: 'lost', why: null } : notTried('the first node reported no result')
  }
  const tried = near.tries.get(id)
  if (tried === undefined || tried === 'not-tried')
    return notTried(protocol === 'icmp' ? 'the first node has no ping' : 'the first node reported no result')
  return { ...path, outcome: tried, why: null }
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
  const said = new Map(Object.keys(facts.nodes).map((name) => [name, '']))
  const silent = new Set<string>()
  const onAll = (mode: string, argsOf: (name: string) => (string | number)[], inputOf = (_name: string) => '') =>
    allEnded(
      [...said.keys()].map(async (name) => {
        const argv = ['bash', '-c', pathsScript, 'node-paths', mode, token, ...argsOf(name).map(String)] as const
        const run = await nodes.get(name).run({ argv, mode: 'read', stdin: inputOf(name), timeoutMs: timeoutMs * pace })
        if (run.kind === 'exited') said.set(name, `${said.get(name)}\n${run.stdout}`)
        else silent.add(name)
      }),
    )
  const [byFrom, byTo] = [Map.groupBy(targets, ({ from }) => from), Map.groupBy(targets, ({ to }) => to)]
  const listened = (name: string) => (byTo.get(name) ?? []).filter(({ ours }) => ours)
  const portsOf = (name: string) => new Set(listened(name).map(({ protocol, port }) => `${protocol}:${port}`))
  const linesOf = (name: string) =>
    (byFrom.get(name) ?? []).map(({ id, protocol, address, port }) => `${id} ${protocol} ${address} ${port}\n`).join('')
  try {
    await onAll('listen', (name) => [listenS * pace, addressOf(facts, name), ...portsOf(name)])
    await onAll('try', (name) => [attemptS * pace, name], linesOf)
  } finally {
    await onAll('end', (name) => [listened(name).filter(({ protocol }) => protocol === 'udp').length])
  }
  const outputs = new Map(
    [...said].flatMap(([name, text]) => (silent.has(name) ? [] : [[name, parsePaths(text, token)] as const])),
  )
  return targets.map((target) => judge(target, target.id, outputs))
}
