import type { Entity } from '../../access/kube/correction.ts'
import type { KubePod } from '../../access/kube/facts.ts'
import type { PolicyPeer, PolicySpec } from '../../access/kube/policy-spec.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { type Enforcer, inRange, kubeRouter } from './enforcers.ts'
import type { Peer } from './identities.ts'
import { isSelected, matches, namespaceLabels, podFinder, policyFinder } from './selectors.ts'

export { matches }

export type Policy = Facts['kube']['policies'][number]
export const directions = ['Ingress', 'Egress'] as const
export type Direction = (typeof directions)[number]
type Kube = Pick<Facts['kube'], 'policies' | 'namespaces' | 'pods'>

/**
 * One end of a connection. A node's own processes and its pods on the host network have no labels for a policy, only
 * addresses (docs/policies.md#pods-on-the-host-network). `addresses` has all that a node may send from: the route
 * decides which one it uses. A node without a name is not the node of the pod at the other end. With `isOwn`, it counts as
 * that pod's node, where the pod may start next.
 */
export type End =
  | { kind: 'pod'; pod: KubePod }
  | { kind: 'node'; name: string; addresses: readonly string[]; isOwn?: true }
  | { kind: 'address'; address: string }

export const atNode = (name: string, address: string): End => ({ kind: 'node', name, addresses: [address] })

export const atOwnNode = (name: string, address: string): End => ({
  kind: 'node',
  name,
  addresses: [address],
  isOwn: true,
})

export interface Flow {
  from: End
  to: End
  port: number
  /** Only a rule without ports matches `other`. */
  protocol: 'TCP' | 'UDP' | 'SCTP' | 'other'
}

export interface Verdict {
  /** Whether a policy selects the source for egress, and the destination for ingress. */
  fromSelected: boolean
  toSelected: boolean
  /** null: it depends on which of a node's addresses the other end sees. */
  allowed: boolean | null
}

/** Whether all NetworkPolicies together allow a connection. For many connections: `evaluatorOf`. */
export const policyVerdict = (kube: Kube, flow: Flow, enforcer: Enforcer = kubeRouter): Verdict =>
  evaluatorOf(kube, enforcer).verdict(flow)

export interface Evaluator {
  enforcer: Enforcer
  verdict(flow: Flow): Verdict
  /** Whether the policies of one end allow a connection. null: as in Verdict. */
  allows(direction: Direction, flow: Flow): boolean | null
  /** The policies that select a pod in one direction. No policy selects a pod on the host network. */
  selecting(pod: KubePod, direction: Direction): readonly Policy[]
  selects(policy: Policy, pod: KubePod, direction: Direction): boolean
  /** Those that select the pod, and may open this port. */
  opening(pod: KubePod, direction: Direction, port: number): readonly Policy[]
  /** Whether this policy alone lets the selected end of a connection talk to the other. null: as in Verdict. */
  admits(policy: Policy, direction: Direction, flow: Flow): boolean | null
}

/**
 * Judges connections as networking.k8s.io/v1 defines it, and where that leaves it open, as this enforcer does. An end
 * that no policy selects in that direction is open. An end that is selected allows what any of these policies allows. Both
 * ends must allow the connection. A node always reaches its own pods.
 */
export function evaluatorOf(kube: Kube, enforcer: Enforcer = kubeRouter): Evaluator {
  const selected = { Ingress: new Map<KubePod, Policy[]>(), Egress: new Map<KubePod, Policy[]>() }
  let candidates: ((pod: KubePod) => Policy[]) | undefined
  const selecting = (pod: KubePod, direction: Direction): Policy[] =>
    selected[direction].getOrInsertComputed(pod, () => {
      // An index repays only those who ask about many pods.
      if (selected[direction].size > 8) candidates ??= policyFinder(kube.policies)
      return policiesOf(candidates?.(pod) ?? kube.policies, pod, direction, enforcer)
    })
  const sets = new Map<readonly Policy[], Set<Policy>>()
  const selects = (policy: Policy, pod: KubePod, direction: Direction): boolean =>
    sets.getOrInsertComputed(selecting(pod, direction), (policies) => new Set(policies)).has(policy)
  const indexes = new Map<readonly Policy[], (port: number) => Policy[]>()
  const opening = (pod: KubePod, direction: Direction, port: number): Policy[] =>
    indexes.getOrInsertComputed(selecting(pod, direction), (policies) => byPort(policies, portsOfPolicy))(port)
  const byRule = ruleReader(kube, enforcer)
  const admitsNode = correctionReader(enforcer)

  /** A rule for the other direction counts too, where one chain is used for both and the policy selects the peer. */
  const admitsSeen = (policy: Policy, direction: Direction, own: KubePod, peer: End, seen: Aspect, flow: Flow) =>
    byRule(policy, direction, seen, flow) ||
    (enforcer.bothWays &&
      peer.kind === 'pod' &&
      selects(policy, peer.pod, opposite[direction]) &&
      aspects({ kind: 'pod', pod: own }, direction, peer.pod).some((one) =>
        byRule(policy, opposite[direction], one, flow),
      ))

  function allows(direction: Direction, flow: Flow, only?: Policy): boolean | null {
    const [own, peer] = direction === 'Ingress' ? [flow.to, flow.from] : [flow.from, flow.to]
    if (own.kind !== 'pod' || (only === undefined && selecting(own.pod, direction).length === 0)) return true
    if (direction === 'Ingress' && peer.kind === 'node' && peer.name === own.pod.node) return true
    const by = only === undefined ? opening(own.pod, direction, flow.port) : [only]
    const answers = aspects(peer, direction, own.pod).map(
      (seen) =>
        by.some((policy) => admitsSeen(policy, direction, own.pod, peer, seen, flow)) ||
        (only === undefined && admitsNode(direction, own.pod, seen, flow)),
    )
    return unanimous(answers)
  }
  return {
    enforcer,
    allows,
    selecting,
    selects,
    opening,
    verdict: (flow) => ({
      fromSelected: flow.from.kind === 'pod' && selecting(flow.from.pod, 'Egress').length > 0,
      toSelected: flow.to.kind === 'pod' && selecting(flow.to.pod, 'Ingress').length > 0,
      allowed: isItself(flow) || both(allows('Egress', flow), allows('Ingress', flow)),
    }),
    admits: (policy, direction, flow) => allows(direction, flow, policy),
  }
}

/** The policies of one end, if none of them allows a connection. */
export function refusersOf({ selecting, admits }: Evaluator, direction: Direction, flow: Flow): readonly Policy[] {
  const end = direction === 'Ingress' ? flow.to : flow.from
  const policies = end.kind === 'pod' ? selecting(end.pod, direction) : []
  return policies.every((one) => admits(one, direction, flow) === false) ? policies : []
}

/** Finds the items that may open a port, in their order. null among an item's ports: it may open any. */
function byPort<Item>(items: readonly Item[], portsOf: (item: Item) => (number | null)[]): (port: number) => Item[] {
  const all = items.flatMap((item, place) => [...new Set(portsOf(item))].map((port) => ({ item, place, port })))
  const [index, found] = [Map.groupBy(all, ({ port }) => port), new Map<number | null, Item[]>()]
  return (port) =>
    found.getOrInsertComputed(index.has(port) ? port : null, () => {
      const some = [...(index.get(port) ?? []), ...(index.get(null) ?? [])].sort((a, b) => a.place - b.place)
      return [...new Set(some.map(({ item }) => item))]
    })
}

const singlePorts = (ports: Ports): (number | null)[] =>
  ports.length === 0
    ? [null]
    : ports.map(({ port, endPort }) => (typeof port === 'number' && endPort === null ? port : null))

const portsOfPolicy = ({ spec }: Policy) => [...spec.ingress, ...spec.egress].flatMap(({ ports }) => singlePorts(ports))

/** Finds whether an earlier release's correction of Cilium's own kind lets a pod talk to a node. */
function correctionReader(enforcer: Enforcer) {
  const { forNodes, seesLabel } = enforcer
  const byNamespace = Map.groupBy(forNodes?.policies ?? [], ({ namespace }) => namespace)
  const rulesOver = (pod: KubePod, direction: Direction) =>
    (byNamespace.get(pod.namespace) ?? [])
      .filter(({ spec }) => matches(spec.endpointSelector, pod.labels, seesLabel))
      .flatMap(({ spec }) => [...(direction === 'Ingress' ? spec.ingress : spec.egress)])
      .map((rule) => ({
        entities: 'toEntities' in rule ? rule.toEntities : rule.fromEntities,
        ports: rule.toPorts
          ?.flatMap(({ ports }) => ports)
          .map(({ port, endPort = null, protocol }) => ({
            protocol,
            port: /^\d+$/.test(port) ? Number(port) || null : port,
            endPort,
          })),
      }))
  type Finder = (port: number) => ReturnType<typeof rulesOver>
  const known = { Ingress: new Map<KubePod, Finder>(), Egress: new Map<KubePod, Finder>() }

  return (direction: Direction, own: KubePod, peer: Aspect, flow: Flow): boolean => {
    if (forNodes === undefined || peer.role === 'pod' || peer.role === 'other') return false
    const end = direction === 'Ingress' ? flow.from : flow.to
    // A node with a name may be the pod's own, now or when the pod starts next.
    const isRemote = end.kind === 'node' && end.name === ''
    const isMeant = (entities: readonly Entity[]) =>
      (entities.includes('remote-node') && (isRemote || entities.includes('host'))) ||
      (entities.includes('kube-apiserver') && forNodes.apiAddresses.includes(peer.address))
    const rulesAt = known[direction].getOrInsertComputed(own, () =>
      byPort(rulesOver(own, direction), ({ ports = [] }) => singlePorts(ports)),
    )
    return rulesAt(flow.port).some(
      ({ entities, ports }) => isMeant(entities) && (ports?.some((one) => isPort(one, flow, enforcer)) ?? true),
    )
  }
}

/** What a pod sends to its own address never leaves it, whatever policies say. Measured with both. */
const isItself = ({ from, to }: Flow): boolean =>
  from.kind === 'pod' && to.kind === 'pod' && from.pod.name === to.pod.name && from.pod.namespace === to.pod.namespace

export const opposite = { Ingress: 'Egress', Egress: 'Ingress' } as const

/** The policies that select a pod in one direction. No policy selects a pod on the host network. */
export function policiesOf(
  policies: readonly Policy[],
  pod: KubePod,
  direction: Direction,
  { seesLabel, skipsCorrections }: Enforcer = kubeRouter,
): Policy[] {
  if (pod.hostNetwork) return []
  return policies.filter(
    ({ namespace, spec, isCorrection }) =>
      namespace === pod.namespace &&
      !(isCorrection && skipsCorrections) &&
      typesOf(spec).includes(direction) &&
      matches(spec.podSelector, pod.labels, seesLabel),
  )
}

/** Without `policyTypes`: Ingress, and Egress if there is an egress rule. */
export function typesOf({ policyTypes, egress }: PolicySpec): readonly string[] {
  return policyTypes ?? (egress.length > 0 ? ['Ingress', 'Egress'] : ['Ingress'])
}

/** A peer as a rule sees it: one address, and a pod's labels. */
type Aspect = Peer | (Peer & { pod: KubePod })

/** @param own the pod whose policies judge it */
function aspects(end: End, direction: Direction, own: KubePod): Aspect[] {
  if (end.kind === 'address') return [{ role: 'other', address: end.address }]
  if (end.kind === 'pod' && !end.pod.hostNetwork) return [{ role: 'pod', pod: end.pod, address: end.pod.ip ?? '' }]
  const addresses = end.kind === 'node' ? end.addresses : end.pod.ip === null ? [] : [end.pod.ip]
  const node = end.kind === 'node' ? end.name : (end.pod.node ?? '')
  const isOwn = node === own.node || (end.kind === 'node' && end.isOwn)
  return addresses.map((address) => {
    if (direction === 'Ingress') return { role: 'calling-node', address }
    return isOwn ? { role: 'own-node', address, node } : { role: 'called-node', address }
  })
}

export type Block = NonNullable<PolicyPeer['ipBlock']>
type Ports = PolicySpec['ingress'][number]['ports']
export interface Rule {
  peers: readonly PolicyPeer[]
  ports: Ports
}

/** The rules of a policy in one direction. */
export const rulesOf = ({ spec }: Policy, direction: Direction): Rule[] =>
  direction === 'Ingress'
    ? spec.ingress.map(({ from, ports }) => ({ peers: from, ports }))
    : spec.egress.map(({ to, ports }) => ({ peers: to, ports }))

export type Receivers = ReturnType<typeof receiversIn>

export function receiversIn({ namespaces, pods }: Kube, { seesLabel }: Enforcer = kubeRouter) {
  let podsOf: ReturnType<typeof podFinder> | undefined
  /** The pods that receive what a rule allows: those of the policy, or the peers. */
  const of = (policy: Policy, direction: Direction, { peers }: Rule): KubePod[] =>
    (direction === 'Ingress' ? [ownPods(policy)] : peers).flatMap((peer) => {
      podsOf ??= podFinder(namespaces, pods, seesLabel)
      return podsOf(policy.namespace, peer)
    })
  /** Whether a rule has only port names, and none of the pods that receive has one of them. */
  function lackPorts(policy: Policy, direction: Direction, rule: Rule): boolean {
    const { ports } = rule
    if (ports.length === 0 || ports.some(({ port }) => typeof port !== 'string')) return false
    return !of(policy, direction, rule).some((pod) =>
      pod.containerPorts?.some((one) =>
        ports.some(({ port, protocol }) => one.name === port && one.protocol === protocol),
      ),
    )
  }
  return { of, lackPorts }
}

/** The pods that a policy selects, as a peer of its own. */
export const ownPods = ({ spec }: Policy): PolicyPeer => ({
  podSelector: spec.podSelector,
  namespaceSelector: null,
  ipBlock: null,
})

export const blocksIn = ({ peers }: Pick<Rule, 'peers'>): Block[] => peers.flatMap(({ ipBlock }) => ipBlock ?? [])

/** Finds whether a rule of a policy lets a peer in. */
function ruleReader(kube: Kube, enforcer: Enforcer) {
  const { seesLabel } = enforcer
  const [labelsOf, receivers] = [namespaceLabels(kube.namespaces), receiversIn(kube, enforcer)]
  const read = (policy: Policy, direction: Direction) =>
    rulesOf(policy, direction).map((rule) => ({
      ...rule,
      blocks: blocksIn(rule),
      opensAll: enforcer.unknownPortOpens && receivers.lackPorts(policy, direction, rule),
    }))
  const known = new Map<Policy, Record<Direction, ReturnType<typeof read>>>()
  const readBoth = (policy: Policy) => ({ Ingress: read(policy, 'Ingress'), Egress: read(policy, 'Egress') })

  return (policy: Policy, direction: Direction, peer: Aspect, flow: Flow): boolean =>
    known.getOrInsertComputed(policy, readBoth)[direction].some(({ peers, ports, blocks, opensAll }) => {
      const isPortOpen = ports.length === 0 || ports.some((one) => isPort(one, flow, enforcer))
      if (peers.length === 0) return isPortOpen
      const bySelector =
        'pod' in peer &&
        peers.some((one) => one.ipBlock === null && isSelected(one, policy.namespace, peer.pod, labelsOf, seesLabel))
      if (bySelector && (isPortOpen || opensAll)) return true
      return isPortOpen && peer.address !== '' && areOpen(blocks, (cidr) => inRange(enforcer, peer, cidr), enforcer)
    })
}

/**
 * Whether the ranges of a rule let an address in.
 * @param isIn whether the address is in this range
 */
export function areOpen(
  blocks: readonly Block[],
  isIn: (cidr: string) => boolean,
  { narrowestDecides }: Pick<Enforcer, 'narrowestDecides'>,
): boolean {
  if (!narrowestDecides) return blocks.some(({ cidr, except }) => isIn(cidr) && !except.some(isIn))
  const found = blocks
    .flatMap(({ cidr, except }) => [{ cidr, let: true }, ...except.map((one) => ({ cidr: one, let: false }))])
    .filter(({ cidr }) => isIn(cidr))
  const narrowest = found.toSorted((a, b) => lengthOf(b.cidr) - lengthOf(a.cidr))[0]
  return narrowest?.let === true
}

const lengthOf = (cidr: string) => Number(cidr.split('/')[1] ?? 128)

/** A port name is looked up at the destination, in both directions. */
export function isPort(rule: Ports[number], asked: Omit<Flow, 'from'>, { sctp }: Enforcer): boolean {
  if (rule.protocol !== asked.protocol || (rule.protocol === 'SCTP' && !sctp)) return false
  if (rule.port === null) return true
  if (typeof rule.port === 'number') return asked.port >= rule.port && asked.port <= (rule.endPort ?? rule.port)
  if (asked.to.kind !== 'pod') return false
  const ports = asked.to.pod.containerPorts ?? []
  return ports.some(
    ({ name, port, protocol }) => name === rule.port && port === asked.port && protocol === asked.protocol,
  )
}

function unanimous(answers: readonly boolean[]): boolean | null {
  const [first] = answers
  return first !== undefined && answers.every((one) => one === first) ? first : null
}

/** One end that denies is enough. Otherwise an unknown end makes the result unknown. */
function both(a: boolean | null, b: boolean | null): boolean | null {
  if (a === false || b === false) return false
  return a === null || b === null ? null : true
}
