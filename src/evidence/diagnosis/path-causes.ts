/** Why a path into or out of the cluster is lost. A cause is named only if the facts show it. */

import { podsBehind } from '../../access/kube/services.ts'
import { isInCidr } from '../../cluster/facts/cidr.ts'
import type { Facts } from '../../cluster/facts/facts.ts'
import { ciliumOf, kubeRouter } from '../../cluster/policies/enforcers.ts'
import { type End, judgeOf } from '../../cluster/policies/verdict.ts'
import { forFirewalld } from '../../cluster/preflight/firewalls.ts'
import { outside } from '../../cluster/probes/entrances.ts'
import type { TrafficPath } from '../../cluster/probes/facts.ts'
import { type Backend, backendsOf, nodeEnd } from '../../cluster/probes/pair-policies.ts'
import { nodeAt, podName, podOf } from '../../cluster/probes/pairs.ts'
import type { Cause, Explain } from '../../cluster/probes/traffic-paths-kept.ts'
import { firstFew } from '../../cluster/steps/finding.ts'
import { whyNodesCutOff } from '../../cluster/values/node-addresses.ts'
import type { CiliumSettings } from '../../inventory/schema.ts'
import { staleOf } from './stale-host-ports.ts'

type Finder = (path: TrafficPath, now: Facts, before: Facts) => Cause | null

/**
 * Whether a pod sends to a node whose address a load balancer has, at a port that is not the load balancer's. A pod
 * behind a host port does so when it answers that node.
 */
function isAtTakenAddress({ kind, from, fromNode, address, port }: TrafficPath, now: Facts): boolean {
  const isAnswer = kind === 'host-port' && from.startsWith('node:')
  const node = isAnswer ? fromNode : podOf(now, from) && nodeAt(now, address)
  if (!node) return false
  const taking = now.kube.services.filter(
    ({ type, addresses }) => type === 'LoadBalancer' && addresses?.some((one) => nodeAt(now, one) === node),
  )
  return taking.length > 0 && (isAnswer || !taking.some(({ ports }) => ports.some((one) => one.port === port)))
}

/** ServiceLB's addresses are host ports too. */
const staleRules: Finder = ({ kind, address, port }, now) => {
  const node = now.nodes[nodeAt(now, address) ?? '']
  if (!['host-port', 'load-balancer'].includes(kind) || !node || !staleOf(now, node)?.ports.includes(port)) return null
  return {
    says: `On ${node.name}, the chain CNI-HOSTPORT-DNAT still sends the port to a sandbox that is gone`,
    fix: `on ${node.name}, list the rules: iptables -t nat -L CNI-HOSTPORT-DNAT -n --line-numbers. Delete those whose id is not in k3s crictl pods --no-trunc: iptables -t nat -D CNI-HOSTPORT-DNAT NUMBER`,
  }
}

/** The firewall names the pod's former range, and not its present one. */
const firewall: Finder = ({ kind, from, address }, now, before) => {
  const node = now.nodes[nodeAt(now, address) ?? '']
  const [was, is] = [podOf(before, from)?.ip, podOf(now, from)?.ip]
  if (kind !== 'pod-to-node' || !node?.firewall || !was || !is) return null
  const { ufw, firewalld } = node.firewall
  const admitted = {
    ufw:
      ufw?.incoming === 'allow'
        ? []
        : (ufw?.rules ?? []).flatMap((one) => (/^ALLOW/.test(one.action) ? [one.from] : [])),
    firewalld: (firewalld ?? []).flatMap(({ target, sources }) => (target === 'ACCEPT' ? sources : [])),
  }
  const admits = (ranges: readonly string[], ip: string) => ranges.some((range) => isInCidr(ip, range))
  const [name] = Object.entries(admitted).find(([, ranges]) => admits(ranges, was) && !admits(ranges, is)) ?? []
  if (name === undefined) return null
  const range = now.kube.cilium.config?.['cluster-pool-ipv4-cidr'] ?? 'POD-RANGE'
  const command = name === 'ufw' ? `ufw allow from ${range}` : forFirewalld(`--zone=trusted --add-source=${range}`)
  return { says: `${name} allows the pods' former range, and not their new one`, fix: `on these nodes: ${command}` }
}

/** The pods that answer a path. Empty: a node does, or it is not known. */
function backendsOfPath({ kind, to, what, address, port }: TrafficPath, now: Facts): Backend[] {
  const pods = kind === 'node-to-pod' ? [podOf(now, to)] : []
  if (kind === 'host-port')
    return now.kube.pods
      .filter((pod) => what.endsWith(` of ${podName(pod)}`) && pod.node === nodeAt(now, address))
      .map((pod) => ({
        end: { kind: 'pod', pod },
        port: pod.containerPorts?.find(({ hostPort }) => hostPort === port)?.port ?? port,
      }))
  const service = serviceOf({ to, what }, now)
  const served = service?.ports.find((one) => (kind === 'node-port' ? one.nodePort : one.port) === port)
  if (service && served) return backendsOf(service, served, now)
  return pods.flatMap((pod) => (pod ? [{ end: { kind: 'pod', pod }, port }] : []))
}

const serviceOf = ({ to, what }: Pick<TrafficPath, 'to' | 'what'>, { kube }: Facts) =>
  kube.services.find(
    (one) =>
      to === `service:${podName(one)}` ||
      (/^(node-port|load-balancer):/.test(to) && what.endsWith(` of ${podName(one)}`)),
  )

const noReadyPod: Finder = (path, now) => {
  const service = serviceOf(path, now)
  if (!service || Object.keys(service.selector).length === 0) return null
  if (podsBehind(now.kube.pods, service).some(({ ready }) => ready)) return null
  return {
    says: `The Service ${podName(service)} has no ready pod`,
    fix: `see why: kubectl -n ${service.namespace} get pods. If it is not needed any more, delete the Service and what refers to it`,
  }
}

/** Who the pod may see as the source. Our own address is not known, so one that no policy names stands for it. */
function sourcesOfPath({ from, fromNode }: TrafficPath, now: Facts): End[] {
  const pod = podOf(now, from)
  if (pod) return [{ kind: 'pod', pod }]
  if (fromNode !== null) return [nodeEnd(fromNode, now)]
  const nodes = Object.values(now.nodes)
  return from === outside
    ? [{ kind: 'address', address: '192.0.2.1' }, ...nodes.map(({ name }) => nodeEnd(name, now, ''))]
    : nodes.flatMap(({ name, unit }) => (unit.role === 'server' ? [nodeEnd(name, now)] : []))
}

/** Connections of which a path needs at least one. */
interface Leg {
  sources: End[]
  backends: Backend[]
}

/**
 * Cilium judges what a pod sends before iptables translates the address, kube-router afterwards. So a pod must be allowed to
 * reach the address itself, and from there on it may have its node's.
 */
function legsOf(path: TrafficPath, now: Facts): Leg[] {
  const { kind, from, fromNode, address, port } = path
  const [sources, backends] = [sourcesOfPath(path, now), backendsOfPath(path, now)]
  if (!podOf(now, from) || fromNode === null || address === null) return [{ sources, backends }]
  const node = nodeAt(now, address)
  const end: End = node === undefined ? { kind: 'address', address } : nodeEnd(node, now)
  const toAddress = { sources, backends: [{ end, port }] }
  return kind === 'pod-to-node'
    ? [toAddress]
    : [toAddress, { sources, backends }, { sources: [nodeEnd(fromNode, now)], backends }]
}

const policies: Finder = (path, now, before) => {
  const judge = judgeOf(now.kube, now.kube.cilium.config === null ? kubeRouter : ciliumOf(now))
  const isDenied = (from: End, { end, port }: Backend) =>
    judge.verdict({ from, to: end, port, protocol: 'TCP' }).allowed === false
  const denied = legsOf(path, now).find(
    ({ sources, backends }) =>
      backends.length > 0 && sources.every((from) => backends.every((backend) => isDenied(from, backend))),
  )
  if (denied === undefined) return null
  const selecting = [
    ...denied.sources.flatMap((end) => (end.kind === 'pod' ? judge.selecting(end.pod, 'Egress') : [])),
    ...denied.backends.flatMap(({ end }) => (end.kind === 'pod' ? judge.selecting(end.pod, 'Ingress') : [])),
  ]
  const names = [...new Set(selecting.map(podName))].sort()
  // Policies may forbid what only we try, and owners may close their applications. Clients and the API server need the rest.
  const isNew = !before.kube.policies.some((one) => names.includes(podName(one)))
  const isHarmless = path.kind !== 'aggregated-api' && path.kind !== 'webhook' && (path.from !== outside || isNew)
  return {
    says: `NetworkPolicies forbid it: ${firstFew(names)}`,
    fix: 'if an application needs these connections, allow them. To see what changed under Cilium: migrate policies',
    isHarmless,
  }
}

/** A cause that blocks comes before a policy, which may only warn. */
export function causesIn(cilium: CiliumSettings, before: Facts, now: Facts): Explain {
  const fault = whyNodesCutOff(now, cilium.version)
  const knownFault: Finder = (path) =>
    fault && isAtTakenAddress(path, now) ? { says: fault.detail, fix: fault.fix } : null
  const finders = [knownFault, staleRules, firewall, noReadyPod, policies]
  return (path) => finders.reduce<Cause | null>((found, finder) => found ?? finder(path, now, before), null)
}
