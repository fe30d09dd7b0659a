import { isIPv6 } from 'node:net'
import type { KubePod } from '../../access/kube/facts.ts'
import { podsBehind } from '../../access/kube/services.ts'
import { isFlannelTunnel } from '../../cluster/flannel/names.ts'
import { serversOf } from '../../cluster/k3s/flag-checks.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { decidersOf } from '../../cluster/policies/compare.ts'
import { ciliumOf, type Enforcer, kubeRouter } from '../../cluster/policies/enforcers.ts'
import { type End, evaluatorOf, type Flow, policyVerdict, type Verdict } from '../../cluster/policies/verdict.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { inFamilyOf } from '../../model/facts/ipv6.ts'
import { type Judged, nodeAddress, type Pair, type Path, podOf, serviceCalled } from './pairs.ts'

/** One flow for each pod that may answer a pair. Empty: an end does not exist, or is external. */
export function flowsOf(both: Facts, pair: Path): Flow[] {
  const [facts, { from, to, port }] = [inFamilyOf(both, pair), pair]
  const source = sourceOf(facts, from)
  if (source === null) return []
  const protocol = to.startsWith('dns:') ? 'UDP' : 'TCP'
  return destinationsOf(facts, to, port).map((one) => ({ from: source, to: one.end, port: one.port, protocol }))
}

/**
 * What NetworkPolicies say about a pair, by its names. null: unknown, because an end does not exist or is external, or because
 * the answer differs between the backends of a Service.
 */
export const pairAllowed = (facts: Facts, pair: Path, enforcer: Enforcer): boolean | null =>
  commonVerdict(flowsOf(facts, pair).map((flow) => policyVerdict(facts.kube, flow, enforcer))).allowed

/** The pairs with Cilium's verdicts, if it runs. So a handshake that Cilium lets slip is told from a connection. */
export const judgedByCilium = (facts: Facts, pairs: readonly Pair[]): readonly Judged[] =>
  facts.kube.cilium.daemonSet
    ? pairs.map((one) => ({ ...one, allowed: pairAllowed(facts, one, ciliumOf(facts)) }))
    : pairs

/**
 * Whether the same attempt gives the same answer again. A pod that reaches itself through its Service, or a Service whose pods
 * have different policies, answers by the pod that is hit.
 */
export function isWitness(facts: Facts, pair: Path): boolean {
  if (!pair.to.startsWith('service:')) return true
  const flows = flowsOf(facts, pair)
  if (flows.some(({ from, to }) => from.kind === 'pod' && to.kind === 'pod' && from.pod === to.pod)) return false
  return [kubeRouter, ciliumOf(facts)].every((enforcer) => {
    const { verdict } = evaluatorOf(facts.kube, enforcer)
    return new Set(flows.map((flow) => verdict(flow).allowed)).size < 2
  })
}

/** The Service of the API leads to the servers themselves. */
export function apiBackends(facts: Facts): Backend[] {
  return serversOf(facts).map((node) => ({
    end: hostEnd(node.name, facts),
    port: Number(node.k3s.flags['https-listen-port']?.value ?? 6443),
  }))
}

function flowsToApi(facts: Facts, { from, to }: Path): Flow[] {
  const source = to === 'service:default/kubernetes' ? sourceOf(facts, from) : null
  return source ? apiBackends(facts).map(({ end, port }) => ({ from: source, to: end, port, protocol: 'TCP' })) : []
}

/** Whether this is a pair to the API that policies forbid, on both networks and to every server. */
export const isApiForbidden = (facts: Facts, pair: Path): boolean =>
  commonVerdict(
    flowsToApi(facts, pair).flatMap((flow) =>
      [kubeRouter, ciliumOf(facts)].map((enforcer) => policyVerdict(facts.kube, flow, enforcer)),
    ),
  ).allowed === false

/** Policies that allow a pair under kube-router, and not under Cilium. Empty: both decide alike. */
export function policiesThatDiffer(facts: Facts, pair: Path, later: Enforcer): string[] {
  const judges = { today: evaluatorOf(facts.kube, kubeRouter), later: evaluatorOf(facts.kube, later) }
  const policies = [...flowsOf(facts, pair), ...flowsToApi(facts, pair)].flatMap((flow) => {
    const differ = judges.today.verdict(flow).allowed !== false && judges.later.verdict(flow).allowed === false
    return differ ? [...decidersOf(judges, flow)] : []
  })
  return [...new Set(policies.map(namespacedName))].sort()
}

/** The pods at both ends of a pair. Empty: one end does not exist. */
export const podsOf = (facts: Facts, pair: Path): KubePod[] =>
  flowsOf(facts, pair).flatMap(({ from, to }) => [from, to].flatMap((end) => (end.kind === 'pod' ? [end.pod] : [])))

/** A pod or a node, by its name in a pair. */
export const sourceOf = (facts: Facts, from: string): End | null =>
  from.startsWith('node:') ? nodeEnd(from.slice('node:'.length), facts) : podEnd(facts, from)

function podEnd(facts: Facts, name: string): End | null {
  const pod = podOf(facts, name)
  return pod ? { kind: 'pod', pod } : null
}

function destinationsOf(facts: Facts, to: string, port: number): Backend[] {
  const end = podEnd(facts, to)
  if (end) return [{ end, port }]
  const service = serviceCalled(facts, { to })
  const protocol = to.startsWith('dns:') ? 'UDP' : 'TCP'
  const servicePort = service?.ports.find((one) => one.port === port && one.protocol === protocol)
  return service && servicePort ? backendsOf(service, servicePort, facts) : []
}

/**
 * A node as a source, with all addresses from which it may connect to pods: its own and those of the CNI's links.
 * @param as another name: '' makes it a node without pods
 */
export function nodeEnd(name: string, facts: Facts, as = name): End {
  const own = nodeAddress(name, facts)
  const ofLinks = (facts.nodes[name]?.network.links ?? [])
    .filter((link) => link.up && (isFlannelTunnel(link.name) || link.name === 'cilium_host'))
    .flatMap((link) => link.addresses.map((one) => one.split('/')[0] ?? ''))
    .filter((one) => isIPv6(one) === isIPv6(own ?? '') && !one.startsWith('fe80:'))
  return { kind: 'node', name: as, addresses: [...(own === null ? [] : [own]), ...ofLinks] }
}

/** The same with only its address in Kubernetes. */
export function hostEnd(name: string, facts: Facts): End {
  const own = nodeAddress(name, facts)
  return { kind: 'node', name, addresses: own === null ? [] : [own] }
}

export interface Backend {
  end: End
  port: number
}

/** The ready pods behind one port of a Service. */
export function backendsOf(
  service: Facts['kube']['services'][number],
  port: Facts['kube']['services'][number]['ports'][number],
  { kube }: Facts,
): Backend[] {
  const target = port.targetPort ?? port.port
  return podsBehind(kube.pods, service)
    .filter((pod) => pod.ready && pod.phase === 'Running')
    .flatMap((pod) => {
      const named = pod.containerPorts?.find((one) => one.name === target && one.protocol === port.protocol)?.port
      const number = typeof target === 'number' ? target : named
      return number === undefined ? [] : [{ end: { kind: 'pod', pod } as const, port: number }]
    })
}

/** One verdict for all backends. `allowed` is null if it differs between them. */
export function commonVerdict(verdicts: readonly Verdict[]): Verdict {
  const [first] = verdicts
  return {
    fromSelected: verdicts.some((one) => one.fromSelected),
    toSelected: verdicts.some((one) => one.toSelected),
    allowed: first && verdicts.every((one) => one.allowed === first.allowed) ? first.allowed : null,
  }
}
