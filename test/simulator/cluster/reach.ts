import type { PolicySpec } from '../../../src/access/kube/policy-spec.ts'
import { isInCidr } from '../../../src/model/facts/cidr.ts'
import { nextRandom } from '../random.ts'
import { wayTo } from './cilium.ts'
import { enforcesFor, policiesOf, selects } from './kube-router.ts'
import { announcedAt } from './load-balancer.ts'
import { chainOf, tableOf } from './netfilter.ts'
import { sandboxOf } from './pods.ts'
import { routedBy } from './routes.ts'
import {
  type ClusterState,
  isOfK3sRange,
  isReached,
  kubeletLives,
  linkOf,
  type NodeState,
  type PodState,
  podKey,
  type Sandbox,
} from './state.ts'

export interface End {
  node: NodeState
  /** null: the node itself. */
  pod: PodState | null
  sandbox: Sandbox | null
}

const networkOf = ({ sandbox }: End): 'flannel' | 'cilium' | null =>
  sandbox === null || sandbox.network === 'host' ? null : sandbox.network

/**
 * From one overlay into the other: the node of the sender routes it, with an address of its own.
 */
const crosses = (from: End, to: End): boolean => {
  const [of, into] = [networkOf(from), networkOf(to)]
  return of !== null && into !== null && of !== into
}

/** Both networks can carry K3s' range. Each node must send a pod's packets by the one that the pod is on. */
const isRouted = (end: End, other: End): boolean => {
  const address = end.sandbox?.ip ?? null
  return !isOfK3sRange(address) || [end, other].every(({ node }) => routedBy(node, address) === networkOf(end))
}

/** Whether packets get from one end to the other, policies aside. */
export function isConnected(from: End, to: End): boolean {
  const has = (node: NodeState, name: string) => node.links.some((link) => link.name === name && link.up)
  const local = { flannel: 'cni0', cilium: 'cilium_host' }
  const isWired = ({ node, sandbox }: End) => {
    if (sandbox === null || sandbox.network === 'host') return true
    const own = linkOf(sandbox)
    const link = node.links.find(({ name, up }) => name === own && up)
    return (
      has(node, local[sandbox.network]) &&
      (sandbox.network === 'flannel' ? link?.master === 'cni0' : link !== undefined)
    )
  }
  const through = networkOf(to) ?? networkOf(from)
  if (through === null) return true
  const tunnel = through === 'flannel' ? 'flannel.1' : 'cilium_vxlan'
  if (![from, to].every(isWired) || !isRouted(from, to) || !isRouted(to, from)) return false
  const isTunnelled = has(from.node, tunnel) && has(to.node, tunnel)
  const hasOwnRange = [from, to].some((end) => networkOf(end) === through && !isOfK3sRange(end.sandbox?.ip ?? null))
  if (from.node === to.node || through === 'flannel') return from.node === to.node || isTunnelled
  // There and back: between a node that tunnels and one that routes natively one of the two is lost (cilium#9680).
  const second = hasOwnRange ? 52 : 42
  const ways = [wayTo(from.node, to.node, second), wayTo(to.node, from.node, second)]
  if (!hasOwnRange && !ways.includes('native')) return isTunnelled
  return ways.every((way) => way === 'native' || (way === 'tunnel' && isTunnelled))
}

/** Whether a rule gives kube-router's mark to what this node sends through flannel's tunnel. */
const isMarked = (sender: NodeState, to: End): boolean =>
  networkOf(to) === 'flannel' &&
  tableOf(to.node, 'mangle').chains.some(({ rules }) =>
    rules.includes(`-s 10.42.${sender.index}.0/32 -j MARK --set-xmark 0x10000/0x10000`),
  )

/** In the simulated clusters a policy with a rule admits the pods of its own namespace; one without admits nobody. */
function admits(state: ClusterState, from: End, to: End, pod: PodState): boolean {
  const own = policiesOf(state).filter((policy) => selects(policy, pod))
  if (own.length === 0) return true
  // The node's own address is always let in; another node's is no pod's.
  if (from.pod === null || crosses(from, to)) return from.node === to.node || isMarked(from.node, to)
  return own.some(
    (policy) => (policy.spec as PolicySpec).ingress.length > 0 && policy.metadata.namespace === from.pod?.namespace,
  )
}

/** An agent that has gone leaves its programs and their policies. That shows only where a keeper goes on without it. */
export const isEnforced = (state: ClusterState, to: End): boolean =>
  to.sandbox?.network === 'flannel'
    ? enforcesFor(to.node, to.sandbox.ip ?? '')
    : (state.cilium.enforcing[to.node.name] ?? to.node.handover?.network === 'cilium') &&
      !state.cilium.opened[to.node.name]?.includes(to.sandbox?.pod ?? '')

/** Of egress, only a policy without rules is simulated. */
export const mayNotSend = (state: ClusterState, pod: PodState): boolean =>
  policiesOf(state).some((policy) => {
    const { policyTypes, egress = [] } = policy.spec as PolicySpec
    return policyTypes?.includes('Egress') && egress.length === 0 && selects(policy, pod)
  })

const isShutIn = (state: ClusterState, from: End): boolean =>
  from.pod !== null && mayNotSend(state, from.pod) && isEnforced(state, from)

/** Of CiliumNetworkPolicies, only one that denies all ingress. */
const isShutOff = (state: ClusterState, to: End): boolean =>
  networkOf(to) === 'cilium' &&
  Object.values(state.objects).some(
    (one) => one.spec?.ingressDeny && selects({ ...one, spec: { podSelector: one.spec.endpointSelector } }, to.pod),
  )

function endOf(state: ClusterState, address: string): End | null {
  for (const node of Object.values(state.nodes)) {
    if (!isReached(node)) continue
    const sandbox = node.sandboxes.find((one) => one.ready && one.ip === address)
    if (!sandbox) continue
    const pod = state.pods.find((one) => podKey(one) === sandbox.pod)
    return pod?.ready ? { node, pod, sandbox } : null
  }
  return null
}

interface ServiceSpec {
  clusterIP: string
  ports: { port: number; nodePort?: number }[]
}

/** Cilium serves Services to its own pods; the node and all others need kube-proxy's rules, or Cilium in its place. */
export const isServed = ({ node, sandbox }: End): boolean =>
  sandbox?.network === 'cilium' || node.ciliumServes || chainOf(tableOf(node, 'nat'), 'KUBE-SERVICES') !== undefined

/** Backends of a Service; who serves it goes on with what it knew while the API is down. */
function backendsOf(state: ClusterState, isIt: (spec: ServiceSpec) => boolean): End[] {
  const service = Object.values(state.objects).find(({ kind, spec }) => kind === 'Service' && isIt(spec as ServiceSpec))
  if (!service) return []
  const { selector } = service.spec as { selector: Record<string, string> }
  return state.pods
    .filter((pod) => pod.namespace === service.metadata.namespace && pod.ready && !pod.deleted)
    .filter((pod) => Object.entries(selector).every(([key, value]) => pod.labels[key] === value))
    .flatMap((pod) => {
      const node = state.nodes[pod.node]
      const sandbox = node && sandboxOf(node, pod)
      return node && sandbox ? [{ node, pod, sandbox }] : []
    })
}

/** One connection attempt from a network namespace of a node: its class, as the prober says it. */
export function attempt(
  state: ClusterState,
  node: NodeState,
  netns: string,
  address: string,
  port: number,
): 'ok' | 'timeout' | 'refused' | 'no-netns' {
  const sandbox = netns === '-' ? null : (node.sandboxes.find((one) => one.ready && netns.endsWith(one.id)) ?? null)
  if (netns !== '-' && sandbox === null) return 'no-netns'
  const pod = sandbox === null ? null : (state.pods.find((one) => podKey(one) === sandbox.pod) ?? null)
  const from: End = { node, pod, sandbox }
  const client = pod === null ? node.name : `pods of ${node.name}`
  if (isShutIn(state, from) || isCut(state, client, address, port)) return 'timeout'
  if (address === gateway || address === lanMachine.address)
    return isConnected(from, { node, pod: null, sandbox: null }) ? leave(state, from, address, port) : 'timeout'
  if (isOfPool(address)) return answerOfPool(state, address, port) === 'open' ? 'ok' : 'timeout'
  const reaches = (to: End) =>
    !isCut(state, client, `pods of ${to.node.name}`) &&
    !isTunnelCut(state, from, to) &&
    !isShutOff(state, to) &&
    isConnected(from, to) &&
    (to.pod === null || !isEnforced(state, to) || admits(state, from, to, to.pod))
  if (address.startsWith('10.43.')) {
    const backends = isServed(from) ? backendsOf(state, ({ clusterIP }) => clusterIP === address) : []
    return backends.length > 0 && backends.every(reaches) ? 'ok' : 'timeout'
  }
  const host = Object.values(state.nodes).find((one) => one.address === address)
  if (host !== undefined) {
    const itself: End = { node: host, pod: null, sandbox: null }
    if (!isReached(host) || !isConnected(from, { ...itself, node })) return 'timeout'
    if (state.cilium.dropsToNodes && networkOf(from) === 'cilium') return 'timeout'
    if (port === 10250 || port === 6443) return kubeletLives(host) ? 'ok' : 'refused'
    return answerOfNode(state, address, port) === 'open' ? 'ok' : 'timeout'
  }
  const to = endOf(state, address)
  return to !== null && reaches(to) ? 'ok' : 'timeout'
}

/** Where portmap's first rule for this port leads, whether a pod is still there or not. */
function hostPortTarget(node: NodeState, port: number): string | undefined {
  const nat = tableOf(node, 'nat')
  const rule = chainOf(nat, 'CNI-HOSTPORT-DNAT')?.rules.find((one) => one.includes(`--dports ${port} `))
  return /--to-destination ([\d.]+)/.exec(chainOf(nat, rule?.split(' ').at(-1) ?? '')?.rules.join() ?? '')?.[1]
}

export const gateway = '192.168.77.1'
export const lanMachine = { address: '10.77.0.1', port: 8080 }

export const isCut = ({ lan }: ClusterState, from: string, to: string, port?: number): boolean =>
  lan?.cuts.some((cut) => cut.from === from && [to, `${to}:${port}`].includes(cut.to)) ?? false

export const areApart = (state: ClusterState, one: NodeState, other: NodeState): boolean =>
  isCut(state, one.name, `tunnel of ${other.name}`) || isCut(state, other.name, `tunnel of ${one.name}`)

const isTunnelCut = (state: ClusterState, from: End, to: End): boolean =>
  networkOf(to) === 'cilium' && areApart(state, from.node, to.node)

/** The LAN has no route to the pods. Its gateway has no open port. */
function leave(state: ClusterState, from: End, address: string, port: number): 'ok' | 'refused' | 'timeout' {
  const range = networkOf(from) === 'cilium' ? state.cilium.agents[from.node.name]?.unmasqueraded : undefined
  if ((range && isInCidr(address, range)) || (address !== gateway && !state.lan?.isMachineOn)) return 'timeout'
  return address !== gateway && port === lanMachine.port ? 'ok' : 'refused'
}

/** The result of an attempt on a line that loses packets. */
export const overLine = <Outcome>(state: ClusterState, outcome: Outcome): Outcome | 'timeout' =>
  state.lan?.lostShare && nextRandom(state) < state.lan.lostShare ? 'timeout' : outcome

const isOfPool = (address: string): boolean => isInCidr(address, '192.168.77.240/28')

function answerOfPool(state: ClusterState, address: string, port: number): 'open' | 'timeout' {
  const service = announcedAt(state, address)
  const backends = service ? backendsOf(state, (spec) => spec === service.spec && spec.ports[0].port === port) : []
  return backends.length > 0 ? 'open' : 'timeout'
}

/** A client outside the cluster tries a NodePort, a host port or an address of Cilium's pool. */
export function attemptFromOutside(state: ClusterState, address: string, port: number): 'open' | 'timeout' {
  if (isCut(state, 'outside', address, port)) return 'timeout'
  return (isOfPool(address) ? answerOfPool : answerOfNode)(state, address, port)
}

function answerOfNode(state: ClusterState, address: string, port: number): 'open' | 'timeout' {
  const node = Object.values(state.nodes).find((one) => one.address === address)
  if (node === undefined || !isReached(node)) return 'timeout'
  const hasPort = (pod: PodState) => pod.node === node.name && pod.ports.some(({ hostPort }) => hostPort === port)
  if (node.ciliumServes && state.pods.some((pod) => pod.ready && hasPort(pod))) return 'open'
  const mapped = hostPortTarget(node, port)
  if (mapped !== undefined) return endOf(state, mapped) === null ? 'timeout' : 'open'
  if (!isServed({ node, pod: null, sandbox: null })) return 'timeout'
  const backends = backendsOf(state, ({ ports }) => ports.some(({ nodePort }) => nodePort === port))
  return backends.some((one) => !isShutOff(state, one)) ? 'open' : 'timeout'
}
