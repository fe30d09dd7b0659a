/** Who had an address, and what the policies say of a connection between two such ends. Pure. */

import { isIPv6 } from 'node:net'
import ipaddr from 'ipaddr.js'
import type { KubePod } from '../../../access/kube/facts.ts'
import { podsBehind } from '../../../access/kube/services.ts'
import { namespacedName } from '../../../cluster/pods/namespaced-name.ts'
import { isUnderRules } from '../../../cluster/policies/cilium-rules.ts'
import { hostNetworkRules, opensPort } from '../../../cluster/policies/host-network-rules.ts'
import { type End, evaluatorOf, type Flow, policiesOf } from '../../../cluster/policies/verdict.ts'
import { isInCidr } from '../../../model/facts/cidr.ts'
import type { Facts } from '../../../model/facts/facts.ts'
import { enforcerOf } from '../../../traffic/probes/candidates.ts'
import { apiBackends, type Backend, backendsOf } from '../../../traffic/probes/path-ends.ts'
import { isLongGone, type PodLife, workloadName } from './pod-lives.ts'
import type { Connection } from './schema.ts'

export type Service = Facts['kube']['services'][number]
type Protocol = Connection['protocol']

export interface Party {
  end: End
  /** The node on which it is. null: none. */
  node: string | null
  life?: PodLife
}

export const isPublic = (address: string): boolean =>
  ipaddr.isValid(address) && ipaddr.process(address).range() === 'unicast'

export function nameOf(end: End): string {
  if (end.kind === 'pod') return workloadName(end.pod)
  return end.kind === 'node' ? `node ${end.name}` : end.address
}

/** Finds the ends of connections by their addresses. A pod's address may have been another's before. */
export function partyFinder({ kube, nodes }: Facts, lives: readonly PodLife[]) {
  const newestFirst = lives.toSorted((a, b) => b.bornMs - a.bornMs)
  const byName = Map.groupBy(newestFirst, ({ pod }) => namespacedName(pod))
  const byAddress = Map.groupBy(
    newestFirst.flatMap((life) =>
      life.pod.hostNetwork ? [] : [life.pod.ip, life.pod.ip6].map((ip) => ({ ip, life })),
    ),
    ({ ip }) => ip,
  )
  const nodeAt = new Map(
    kube.nodes.flatMap(({ name, internalIp, internalIp6 = '' }) =>
      [internalIp, internalIp6, ...(nodes[name]?.network.links ?? []).flatMap(({ addresses }) => addresses)].map(
        (address) => [address.replace(/\/.*/, ''), name] as const,
      ),
    ),
  )
  const rangeHolder = (address: string) =>
    kube.nodes.find(({ podCidr, podCidr6 }) => [podCidr, podCidr6].some((cidr) => cidr && isInCidr(address, cidr)))

  /** @param name of the pod, if its node has said it */
  function at(address: string, atMs: number, name = ''): Party {
    const node = nodeAt.get(address)
    if (node !== undefined) return { end: { kind: 'node', name: node, addresses: [address] }, node }
    const holders = byName.get(name) ?? byAddress.get(address)?.map(({ life }) => life) ?? []
    const life = holders.find(({ bornMs }) => bornMs <= atMs) ?? holders.at(-1)
    if (life === undefined || isLongGone(life, atMs))
      return { end: { kind: 'address', address }, node: rangeHolder(address)?.name ?? null }
    return { end: { kind: 'pod', pod: { ...life.pod, ip: address } }, node: life.pod.node, life }
  }

  /** A node's port may be a pod's. */
  function serverAt(address: string, port: number, atMs: number): Party {
    const party = at(address, atMs)
    if (party.end.kind !== 'node') return party
    const serves = ({ node, hostNetwork, containerPorts = [] }: KubePod) =>
      node === party.node && hostNetwork && containerPorts.some((one) => one.port === port)
    const life = newestFirst.find(({ pod }) => serves(pod))
    return life ? { end: { kind: 'pod', pod: life.pod }, node: party.node, life } : party
  }

  /** `port` is undefined if the Service has none such. */
  function serviceAt(address: string, port: number, protocol: Protocol) {
    for (const service of kube.services) {
      const isOwn = address === service.clusterIp || address === service.clusterIp6
      const found = service.ports.find(
        (one) =>
          one.protocol === protocol.toUpperCase() &&
          ((one.port === port && (isOwn || service.addresses?.includes(address))) ||
            (one.nodePort === port && nodeAt.has(address))),
      )
      if (found || isOwn) return { service, port: found }
    }
    return null
  }

  const livesBehind = (service: Service): PodLife[] => lives.filter(({ pod }) => podsBehind([pod], service).length > 0)
  return { at, serverAt, serviceAt, livesBehind }
}

/** What a Service's port leads to, and the name and port under which its connections count. */
export function behind(facts: Facts, service: Service, port: Service['ports'][number] | undefined, called: number) {
  const name = namespacedName(service)
  const backends: Backend[] =
    port === undefined ? [] : name === 'default/kubernetes' ? apiBackends(facts) : backendsOf(service, port, facts)
  const [only, second] = new Set(backends.map(({ end }) => (end.kind === 'pod' ? nameOf(end) : '')))
  const isWorkload = only && second === undefined
  const hasNoPods = backends.length === 0 && Object.keys(service.selector).length > 0
  return {
    backends,
    named: {
      server: isWorkload ? only : `service ${name}`,
      port: isWorkload ? (backends[0]?.port ?? called) : called,
      service: name,
      serviceLacks: port === undefined ? 'port' : hasNoPods ? 'pods' : null,
    } satisfies Partial<Connection>,
  }
}

/** Finds the pod on the host network that a policy means to admit, where a node connects to a pod. */
export function intentFinder(facts: Facts): (flow: Omit<Flow, 'protocol'>) => KubePod | undefined {
  const rules = hostNetworkRules({ facts })
  return ({ from, to, port }) =>
    from.kind === 'node' && to.kind === 'pod'
      ? rules
          .filter((rule) => policiesOf([rule.policy], to.pod, 'Ingress').length > 0 && opensPort(rule, port, to.pod))
          .flatMap(({ sources }) => sources)
          .find(({ node }) => node === from.name)
      : undefined
}

/** @param later the API at the end of the watch. What a policy forbade at either time is forbidden */
export function policyReader(facts: Facts, later: Facts['kube']) {
  const judges = [facts.kube, later].map((kube) => evaluatorOf(kube, enforcerOf(facts)))
  return (from: End, backends: readonly Backend[], protocol: Protocol): Connection['policies'] => {
    const verdicts = backends.map(({ end, port }) => {
      const isSecond = from.kind === 'pod' && isIPv6(from.pod.ip ?? '')
      const to: End = isSecond && end.kind === 'pod' ? { ...end, pod: { ...end.pod, ip: end.pod.ip6 ?? null } } : end
      const flow: Flow = { from, to, port, protocol: protocol === 'tcp' ? 'TCP' : 'UDP' }
      if (isUnderRules(later, flow)) return 'unknown'
      const said = judges.map(({ verdict }) => verdict(flow).allowed)
      return said.includes(false) ? 'forbid' : said.includes(null) ? 'unknown' : 'allow'
    })
    const [only, second] = new Set(verdicts)
    return only !== undefined && second === undefined ? only : 'unknown'
  }
}
