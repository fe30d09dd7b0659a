/**
 * Policies, for connections that a node translates. kube-router judges the true client and the pod behind the port. Cilium judges a
 * sender by the node's address that it calls, and a receiver by the source that is left after masquerading
 * (docs/traffic.md). Pure.
 */

import type { KubePod } from '../../access/kube/facts.ts'
import type { Service } from '../../access/kube/services.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { announcements } from '../../model/steps/announcements.ts'
import { firstFew, namesOf, orFine, unlessUnused, unrecorded } from '../../model/steps/finding.ts'
import { namespacedName } from '../pods/namespaced-name.ts'
import { kubeRouter } from './enforcers.ts'
import { callsPortOfNode } from './node-port-calls.ts'
import { admitsAsNode, admitsByAddress, exceptingByAddress, outsideClientsOf, sameClients } from './outside-clients.ts'
import { podFinder } from './selectors.ts'
import { callOf, callsBehind, type PodCall } from './translation.ts'
import { evaluatorOf, isPort, type Policy, type Rule, rulesOf } from './verdict.ts'

const isExposed = ({ ports, addresses }: Service): boolean =>
  addresses !== undefined || ports.some(({ nodePort }) => nodePort !== null)

/** The Services that nodes serve to clients outside, and the pods with a host port: each with the ports that answer. */
const exposedIn = ({ kube }: Facts): { name: string; behind: PodCall[] }[] => [
  ...kube.services.filter(isExposed).map((one) => ({ name: namespacedName(one), behind: callsBehind(kube, one) })),
  ...kube.pods.flatMap((pod) => {
    if (pod.hostNetwork || pod.hostPorts.length === 0) return []
    // Older facts do not have the pod's own ports.
    const ports = pod.containerPorts?.filter(({ hostPort }) => hostPort) ?? [{ port: 0, protocol: 'TCP' }]
    return { name: namespacedName(pod), behind: ports.map((one) => callOf({ kind: 'pod', pod }, one)) }
  }),
]

/** The names of those whose pods have a policy that asks who connects. Policies add up: where one rule admits everybody, none asks. */
export function guardedPorts(facts: Facts): string[] {
  const { selecting, verdict } = evaluatorOf(facts.kube)
  const namesPeers = (policy: Policy) => policy.spec.ingress.some(({ from }) => from.length > 0)
  const asksWho = (call: PodCall) =>
    selecting(call.to.pod, 'Ingress').some(namesPeers) &&
    !verdict({ ...call, from: { kind: 'address', address: '' } }).allowed
  return exposedIn(facts).flatMap(({ name, behind }) => (behind.some(asksWho) ? name : []))
}

/** The egress policies that allow such a port of a pod by the pod's labels. A rule for DNS selects Traefik too, but not its ports. */
function allowingByLabel(facts: Facts): string[] {
  const calls = exposedIn(facts).flatMap(({ behind }) => behind)
  const byPod = Map.groupBy(calls, ({ to }) => to.pod)
  const labelled = podFinder(facts.kube.namespaces, [...byPod.keys()])
  const allows = ({ ports }: Rule, pod: KubePod) =>
    ports.length === 0 || byPod.get(pod)?.some((call) => ports.some((one) => isPort(one, call, kubeRouter)))
  return facts.kube.policies
    .filter((policy) =>
      rulesOf(policy, 'Egress').some((rule) =>
        rule.peers.some((peer) => labelled(policy.namespace, peer).some((pod) => allows(rule, pod))),
      ),
    )
    .map(namespacedName)
}

/** The Services whose clients a node may masquerade. */
const masquerading = ({ kube }: Facts): Service[] => kube.services.filter((one) => isExposed(one) && !one.localOnly)

const hidingClients = (facts: Facts): Service[] => masquerading(facts).filter((one) => admitsByAddress(facts, one))

const local = (services: readonly Service[]) =>
  `set externalTrafficPolicy: Local on ${services.map(namespacedName).join(', ')}`

function clientsCut(cut: readonly Service[], why: string, first = ''): Finding[] {
  const lost = `clients outside the cluster would lose ${firstFew(cut.map(namespacedName))}: a policy admits ${why}`
  return cut.length > 0 ? [sameClients.harms(cut.map(outsideClientsOf), lost, `${first}${local(cut)}`)] : []
}

function masqueradedCut(facts: Facts): Finding[] {
  const cut = masquerading(facts).filter((one) => admitsAsNode(facts, one) && !admitsByAddress(facts, one))
  const why = 'only the node that masquerades them, and Cilium will see a client from outside'
  return clientsCut(cut, why, 'add an ipBlock for these clients to the policy, and ')
}

function clientsLetIn(facts: Facts): Finding[] {
  const services = masquerading(facts).filter((one) => exceptingByAddress(facts, one).length > 0)
  const policies = [...new Set(services.flatMap((one) => exceptingByAddress(facts, one)))]
  const opens = `the clients that the except of ${firstFew(policies)} refuses would reach ${firstFew(services.map(namespacedName))}, because Cilium will see the node that masquerades them`
  return services.length > 0 ? [sameClients.harms(namesOf('policy-opens', policies), opens, local(services))] : []
}

/** What policies lose once Cilium sees the node that masquerades a client outside, as with a tunnel beside kube-proxy. */
export const clientsMasqueraded = (facts: Facts): Finding[] => [
  ...clientsCut(hidingClients(facts), 'them by ipBlock, and Cilium will see the node that masquerades them'),
  ...clientsLetIn(facts),
]

/** For a change to a tunnel. With native routing beside kube-proxy, policies see the clients outside (docs/traffic.md). */
export function clientsKeptInTunnel(facts: Facts): Finding[] {
  const { config } = facts.kube.cilium
  const areSeen = config?.['routing-mode'] === 'native' && config['kube-proxy-replacement'] !== 'true'
  return areSeen ? clientsMasqueraded(facts) : []
}

/** For a move, and for a change of the routing or of who serves Services. */
export function nodePortsSame(facts: Facts): Finding[] {
  if (facts.kube.cilium.config?.['kube-proxy-replacement'] === 'true')
    return [sameClients.fine('Cilium serves Services: policies see the IP of the client pod')]
  const isMove = facts.kube.cilium.config === null
  const [guarded, allowing] = [guardedPorts(facts), isMove ? allowingByLabel(facts) : []]
  const others = isMove ? [] : hidingClients(facts)
  const harms = isMove ? [...clientsMasqueraded(facts), ...masqueradedCut(facts)] : []
  // Both have the same remedy, so they are one thing to decide.
  const risks = [
    ...(guarded.length > 0 ? [`${announcements['other-source']}: ${firstFew(guarded)}`] : []),
    ...(allowing.length > 0 ? [`on Cilium, ${announcements['egress-to-node-ports']}: ${firstFew(allowing)}`] : []),
  ]
  const fix = `let pods use the Service's own name${others.length > 0 ? `. For clients outside, ${local(others)}` : ''}. ${unrecorded}`
  const isHit: Parameters<typeof unlessUnused>[1] = (flow) =>
    (guarded.length > 0 || flow.client.kind === 'workload') &&
    (flow.via === 'node' || flow.via === 'external-address' || callsPortOfNode(facts, flow))
  const warnings = risks.length > 0 ? [unlessUnused(facts, isHit, sameClients.warns(risks.join('. Also, '), fix))] : []
  return orFine([...harms, ...warnings], sameClients, 'no policy behind a NodePort or host port filters by source')
}
