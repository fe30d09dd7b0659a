import type { KubePod } from '../../access/kube/facts.ts'
import { podsBehind } from '../../access/kube/services.ts'
import type { Facts } from '../facts/facts.ts'
import { isDualStack } from '../facts/ipv6.ts'
import { type Direction, type Policy, policiesOf } from '../policies/verdict.ts'
import { firstFew } from '../steps/finding.ts'
import { nextNode } from './node-paths.ts'
import { externalEnd, overIpv6, type Pair, type PairEnds, pair, pairId, podName, sandboxOf } from './pairs.ts'
import { isExcludedStop } from './spared.ts'

/** Where the pods of `migrate watch` run. */
export const watchNamespace = 'cni-migrate'

/** At most this many pairs of each kind, about 60 in total, whatever the size of the cluster. */
const quotas = { sameNode: 12, crossNode: 22, service: 12, node: 8, dns: 6, external: 4 }

interface Candidate extends Pair {
  /** What the chosen pairs should differ in: namespaces decide which policies apply, nodes which tunnels. */
  traits: readonly string[]
}

/**
 * Chooses pairs that represent the cluster: pods on one node and on two, with and without policies, Services, nodes to pods,
 * DNS, and external addresses. Pairs that policies deny are included, to see that they stay denied. The same facts give the
 * same pairs.
 * @param share how much of the quotas to use, 0 to 1
 * @param recorded these come first where they can be tried. Otherwise one pod more or less would change most of the choice.
 */
export function choosePairs(
  facts: Facts,
  externalTargets: readonly string[] = [],
  share = 1,
  recorded: readonly PairEnds[] = [],
): Pair[] {
  const pick = (list: readonly Candidate[], kind: keyof typeof quotas) =>
    pickVaried(list, Math.ceil(quotas[kind] * share), recorded.map(pairId))
  const recordedAs = (end: 'from' | 'to') => recorded.map((one) => one[end])
  const withPolicy = new Set(facts.kube.policies.map((policy) => policy.namespace))
  const sources = representativePods(sourcesOf(facts), facts, recordedAs('from'))
  const servers = representativePods(listenersOf(facts), facts, recordedAs('to'))
  const services = facts.kube.services
    .filter((service) => service.clusterIp !== null && service.clusterIp !== 'None' && service.clusterIp !== '')
    .toSorted((a, b) => compareText(podName(a), podName(b)))
  const trait = (namespace: string) => `${namespace}${withPolicy.has(namespace) ? '+policy' : ''}`

  const between = (isSameNode: boolean) =>
    sources.flatMap((from) =>
      servers
        .filter((to) => to !== from && (from.node === to.node) === isSameNode)
        .map((to) =>
          candidate(pair(podName(from), podName(to), to.ports[0] ?? 0), [
            `ns ${trait(from.namespace)}>${trait(to.namespace)}`,
            `nodes ${from.node}>${to.node}`,
            `from ${podName(from)}`,
            `to ${podName(to)}`,
          ]),
        ),
    )
  const toServices = sources.flatMap((from) =>
    services
      // A pod's connection to itself proves nothing, and sets off a fault of Cilium 1.20.
      .filter((service) => !isDns(service) && podsBehind([from], service).length === 0)
      .flatMap((service) => {
        const tcp = service.ports.find((one) => one.protocol === 'TCP')
        if (!tcp) return []
        const to = `service:${podName(service)}`
        return [
          candidate(pair(podName(from), to, tcp.port), [`to ${to}`, `from ${podName(from)}`, `node ${from.node}`]),
        ]
      }),
  )
  const fromNodes = Object.keys(facts.nodes)
    .toSorted(compareText)
    .flatMap((name) =>
      servers.map((to) =>
        candidate(pair(`node:${name}`, podName(to), to.ports[0] ?? 0), [
          `node ${name}`,
          `nodes ${name}>${to.node}`,
          `to ${podName(to)}`,
        ]),
      ),
    )
  const dns = services
    .filter(isDns)
    .flatMap((service) =>
      sources.map((from) =>
        candidate(pair(podName(from), `dns:${podName(service)}`, 53, 'dns'), [
          `node ${from.node}`,
          `ns ${trait(from.namespace)}`,
        ]),
      ),
    )
  const external = externalTargets.flatMap((target) => {
    const end = externalEnd(target)
    if (end === null) return []
    return sources.map((from) =>
      candidate(pair(podName(from), `external:${end.host}`, end.port), [`to ${target}`, `node ${from.node}`]),
    )
  })
  const chosen = [
    ...pick(between(true), 'sameNode'),
    ...pick(between(false), 'crossNode'),
    ...pick(toServices, 'service'),
    ...pick(fromNodes, 'node'),
    ...pick(dns, 'dns'),
    ...pick(external, 'external'),
  ].map(({ traits: _, ...one }) => one)
  if (!isDualStack(facts.kube)) return chosen

  // Most Services have no second address, so choose among those that have one.
  const dual = services.filter(({ clusterIp6 }) => clusterIp6 !== undefined)
  const isToDual = ({ to }: Pair) => dual.some((service) => to === `service:${podName(service)}`)
  const names = Object.keys(facts.nodes).toSorted(compareText)
  const toNodes = sources.flatMap((from) =>
    names.map((name) => candidate(pair(podName(from), `node:${name}`, kubeletPort), [`${from.node}>${name}`])),
  )
  const toNodePorts = dual
    .flatMap(({ ports }) => ports.flatMap(({ protocol, nodePort }) => (protocol === 'TCP' && nodePort) || []))
    .flatMap((port) =>
      names.map((name) =>
        candidate(pair(`node:${nextNode(names, name)}`, `node-port:${name}`, port), [name, `${port}`]),
      ),
    )
  const again = (list: readonly Candidate[], kind: keyof typeof quotas) =>
    pickVaried(
      list.map((one) => ({ ...overIpv6(one), traits: one.traits })),
      Math.ceil((quotas[kind] * share) / 2),
      recorded.map(pairId),
    ).map(({ traits: _, ...one }) => one)
  return [
    ...chosen,
    ...again(between(true), 'sameNode'),
    ...again(between(false), 'crossNode'),
    ...again(toServices.filter(isToDual), 'service'),
    ...[fromNodes, toNodes, toNodePorts].flatMap((list) => again(list, 'node')),
  ]
}

const kubeletPort = 10_250

const candidate = (one: Pair, traits: readonly string[]): Candidate => ({ ...one, traits })
export const isDns = (service: { namespace: string; name: string }) => podName(service) === 'kube-system/kube-dns'

/** The pods from which connections can be tried. */
export const sourcesOf = (facts: Facts): KubePod[] => facts.kube.pods.filter((pod) => isSource(pod, facts))

/** The pods to which they can be tried. */
export const listenersOf = (facts: Facts): KubePod[] =>
  facts.kube.pods.filter((pod) => isSource(pod, facts) && pod.ready && pod.ports.length > 0)

/** For each node the pod that stands for it: if possible one that no policy selects. ServiceLB's pods only pass packets on. */
export function podOfEachNode(facts: Facts, pods: readonly KubePod[], direction: Direction): Map<string, KubePod> {
  const isSelected = (pod: KubePod) => policiesOf(facts.kube.policies, pod, direction).length > 0
  const ranked = pods
    .map((pod) => ({ pod, rank: `${isSelected(pod)} ${pod.hostPorts.length > 0} ${podName(pod)}` }))
    .toSorted((a, b) => compareText(b.rank, a.rank))
  // The last one of a node stays.
  return new Map(ranked.map(({ pod }) => [pod.node ?? '', pod]))
}

function isSource(pod: KubePod, facts: Facts): boolean {
  // Those of `migrate watch` may only reach DNS: whatever else is tried from there sets off an alert.
  if (pod.hostNetwork || isShortLived(pod) || pod.namespace === watchNamespace) return false
  if (isExcludedStop(facts, { namespace: pod.namespace })) return false
  return pod.phase === 'Running' && Boolean(sandboxOf(pod, facts)?.netns)
}

/** Pods of Jobs end by themselves, and that would look like an outage. */
export function isShortLived(pod: KubePod): boolean {
  return pod.owner?.startsWith('Job/') ?? false
}

/** Choosing from more pods than this is slow on a large cluster. */
const mostPods = 40

/** What a pod can represent: its node, its namespace, and the policies that select it. */
interface Representative {
  pod: KubePod
  id: string
  policies: string[]
  traits: string[]
}

/** The policies that select a pod, in either direction. */
export const selecting = (policies: readonly Policy[], pod: KubePod): Policy[] => [
  ...new Set([...policiesOf(policies, pod, 'Ingress'), ...policiesOf(policies, pod, 'Egress')]),
]

function representativesOf(pods: readonly KubePod[], { kube }: Facts): Representative[] {
  const byNamespace = Map.groupBy(kube.policies, ({ namespace }) => namespace)
  return pods.map((pod) => {
    const policies = selecting(byNamespace.get(pod.namespace) ?? [], pod)
      .map(podName)
      .sort()
    const traits = [
      `${pod.namespace} on ${pod.node}`,
      pod.namespace,
      `${pod.node}`,
      `selected by ${policies.join(' ')}`,
    ]
    return { pod, id: podName(pod), policies, traits }
  })
}

/** At most 40 pods, from as many nodes, namespaces and sets of selecting policies as possible. */
export function representativePods(pods: readonly KubePod[], facts: Facts, firstNames?: readonly string[]): KubePod[] {
  return pickVaried(representativesOf(pods, facts), mostPods, firstNames).map(({ pod }) => pod)
}

/** Which nodes, namespaces and policies no representative pod stands for, as text. Empty: all pods are representatives. */
export function notRepresented(pods: readonly KubePod[], facts: Facts): string[] {
  const all = representativesOf(pods, facts)
  const chosen = pickVaried(all, mostPods)
  if (chosen.length === all.length) return []
  const missing = (what: string, of: (one: Representative) => readonly string[]) => {
    const met = new Set(chosen.flatMap(of))
    const every = new Set(all.flatMap(of))
    const names = [...every].filter((name) => !met.has(name)).sort()
    if (names.length === 0) return []
    return [`${names.length} of ${every.size} ${what} (${firstFew(names)})`]
  }
  const left = [
    ...missing('nodes', ({ pod }) => [`${pod.node}`]),
    ...missing('namespaces', ({ pod }) => [pod.namespace]),
    ...missing('policies', ({ policies }) => policies),
  ]
  const without = left.length === 0 ? '' : `; none from ${left.join(', ')}`
  return [`connections were tried from ${chosen.length} of ${all.length} pods only${without}`]
}

export const compareText = (a: string, b: string) => (a < b ? -1 : a > b ? 1 : 0)

/** Picks one after another, each time the one that shares the fewest traits with those already picked. */
export function pickVaried<T extends { id: string; traits: readonly string[] }>(
  list: readonly T[],
  count: number,
  firstIds: readonly string[] = [],
): T[] {
  const first = new Set(firstIds)
  const left = list.toSorted((a, b) => compareText(a.id, b.id))
  const seen = new Map<string, number>()
  const chosen: T[] = []
  while (chosen.length < count && left.length > 0) {
    let best = 0
    let bestCost = Number.POSITIVE_INFINITY
    const hasFirst = first.size > 0 && left.some(({ id }) => first.has(id))
    for (const [index, one] of left.entries()) {
      if (hasFirst && !first.has(one.id)) continue
      const cost = one.traits.reduce((sum, trait) => sum + (seen.get(trait) ?? 0), 0)
      if (cost < bestCost) {
        best = index
        bestCost = cost
      }
    }
    const [one] = left.splice(best, 1)
    if (!one) break
    for (const trait of one.traits) seen.set(trait, (seen.get(trait) ?? 0) + 1)
    chosen.push(one)
  }
  return chosen
}
