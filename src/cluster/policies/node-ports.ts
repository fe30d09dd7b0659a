/**
 * Policies, for connections that a node translates. kube-router judges the true client and the pod behind the port. Cilium judges a
 * sender by the node's address that it calls, and a receiver by the source that is left after masquerading
 * (docs/traffic.md). Pure.
 */

import type { KubePod } from '../../access/kube/facts.ts'
import { podsBehind } from '../../access/kube/services.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { announcements } from '../../model/steps/announcements.ts'
import { firstFew, namesOf, orFine, unlessUnused, unrecorded } from '../../model/steps/finding.ts'
import { kubeRouter } from './enforcers.ts'
import { callsPortOfNode } from './node-port-calls.ts'
import { admitsAsNode, admitsByAddress, exceptingByAddress, outsideClientsOf, sameClients } from './outside-clients.ts'
import { podFinder } from './selectors.ts'
import { type Flow, isPort, policiesOf, type Rule, rulesOf } from './verdict.ts'

const nameOf = ({ namespace, name }: { namespace: string; name: string }) => `${namespace}/${name}`

interface Entry {
  name: string
  pods: KubePod[]
  /** At the pods: a number, or the name of a container port. undefined: the facts do not tell. */
  ports: { protocol: string; port: number | string | undefined }[]
}

/** The Services that nodes serve to clients outside, and the pods with a host port: each with the pods that answer. */
const firewalledPortsOf = ({ kube }: Facts): Entry[] => [
  ...kube.services
    .filter(({ ports, addresses }) => addresses !== undefined || ports.some(({ nodePort }) => nodePort !== null))
    .map((service) => ({
      name: nameOf(service),
      pods: podsBehind(kube.pods, service),
      ports: service.ports.map(({ protocol, targetPort }) => ({ protocol, port: targetPort })),
    })),
  ...kube.pods
    .filter(({ hostNetwork, hostPorts }) => !hostNetwork && hostPorts.length > 0)
    .map((pod) => ({
      name: nameOf(pod),
      pods: [pod],
      ports: pod.containerPorts?.filter(({ hostPort }) => hostPort !== null) ?? [{ protocol: 'TCP', port: undefined }],
    })),
]

function opens(rule: Rule, pod: KubePod, { protocol, port: given }: Entry['ports'][number]): boolean {
  const port = typeof given === 'string' ? pod.containerPorts?.find(({ name }) => name === given)?.port : given
  const isMeant = (one: Rule['ports'][number]) =>
    port !== undefined &&
    isPort(one, { to: { kind: 'pod', pod }, port, protocol: protocol as Flow['protocol'] }, kubeRouter)
  return rule.ports.length === 0 || rule.ports.some(isMeant)
}

/** Policies add up: where one rule admits everybody, no other asks who connects. */
function asksWho({ kube }: Facts, pod: KubePod, { ports }: Entry): boolean {
  const rules = policiesOf(kube.policies, pod, 'Ingress').flatMap((policy) => rulesOf(policy, 'Ingress'))
  const forEverybody = rules.filter(({ peers }) => peers.length === 0)
  const isOpen = (port: Entry['ports'][number]) => forEverybody.some((rule) => opens(rule, pod, port))
  return forEverybody.length < rules.length && !ports.every(isOpen)
}

/** The names of those whose pods have a policy that asks who connects. */
export const guardedPorts = (facts: Facts): string[] =>
  firewalledPortsOf(facts).flatMap((entry) => (entry.pods.some((pod) => asksWho(facts, pod, entry)) ? entry.name : []))

/** The egress policies that allow such a port of a pod by the pod's labels. A rule for DNS selects Traefik too, but not its ports. */
function allowingByLabel(facts: Facts): string[] {
  const portsOf = new Map<KubePod, Entry['ports']>()
  for (const { pods, ports } of firewalledPortsOf(facts))
    for (const pod of pods) portsOf.set(pod, [...(portsOf.get(pod) ?? []), ...ports])
  const labelled = podFinder(facts.kube.namespaces, [...portsOf.keys()])
  const allows = (rule: Rule, pod: KubePod) =>
    portsOf.get(pod)?.some((one) => one.port === undefined || opens(rule, pod, one))
  return facts.kube.policies
    .filter((policy) =>
      rulesOf(policy, 'Egress').some((rule) =>
        rule.peers.some((peer) => labelled(policy.namespace, peer).some((pod) => allows(rule, pod))),
      ),
    )
    .map(nameOf)
}

type Services = Facts['kube']['services']

const hidingClients = (facts: Facts, guarded: readonly string[]): Services =>
  facts.kube.services.filter(
    (service) => !service.localOnly && guarded.includes(nameOf(service)) && admitsByAddress(facts, service),
  )

const local = (services: Services) => `set externalTrafficPolicy: Local on ${services.map(nameOf).join(', ')}`

function clientsCut(cut: Services): Finding[] {
  const lost = `clients outside the cluster would lose ${firstFew(cut.map(nameOf))}: a policy admits them by ipBlock, and Cilium will see the node that masquerades them`
  return cut.length > 0 ? [sameClients.harms(cut.map(outsideClientsOf), lost, local(cut))] : []
}

function masqueradedCut(facts: Facts, among: Services): Finding[] {
  const cut = among.filter((service) => !service.localOnly && admitsAsNode(facts, service))
  if (cut.length === 0) return []
  return [
    sameClients.harms(
      cut.map(outsideClientsOf),
      `clients outside the cluster would lose ${firstFew(cut.map(nameOf))}: a policy admits only the node that masquerades them, and Cilium will see a client from outside`,
      `add an ipBlock for these clients to the policy, and ${local(cut)}`,
    ),
  ]
}

function clientsLetIn(facts: Facts): Finding[] {
  const exposed = new Set(firewalledPortsOf(facts).map(({ name }) => name))
  const opening = facts.kube.services
    .filter((service) => !service.localOnly && exposed.has(nameOf(service)))
    .map((service) => ({ service, policies: exceptingByAddress(facts, service) }))
    .filter(({ policies }) => policies.length > 0)
  if (opening.length === 0) return []
  const [services, policies] = [opening.map((one) => one.service), [...new Set(opening.flatMap((one) => one.policies))]]
  return [
    sameClients.harms(
      namesOf('policy-opens', policies),
      `the clients that the except of ${firstFew(policies)} refuses would reach ${firstFew(services.map(nameOf))}, because Cilium will see the node that masquerades them`,
      local(services),
    ),
  ]
}

/** What policies lose once Cilium sees the node that masquerades a client outside, as with a tunnel beside kube-proxy. */
export const clientsMasqueraded = (facts: Facts): Finding[] => [
  ...clientsCut(hidingClients(facts, guardedPorts(facts))),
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
  const [guarded, allowing] = [guardedPorts(facts), facts.kube.cilium.config === null ? allowingByLabel(facts) : []]
  const hiding = hidingClients(facts, guarded)
  const cut = facts.kube.cilium.config === null ? hiding : []
  const others = hiding.filter((service) => !cut.includes(service))
  const rest = facts.kube.services.filter((one) => guarded.includes(nameOf(one)) && !hiding.includes(one))
  const risks = [
    guarded.length > 0 &&
      unlessUnused(
        facts,
        (flow) => flow.via === 'node' || flow.via === 'external-address' || callsPortOfNode(facts, flow),
        sameClients.warns(
          `${announcements['other-source']}: ${firstFew(guarded)}`,
          `let pods use the Service's own name${others.length > 0 ? `. For clients outside, ${local(others)}` : ''}. ${unrecorded}`,
        ),
      ),
    allowing.length > 0 &&
      unlessUnused(
        facts,
        (flow) => (flow.client.kind === 'workload' && flow.via === 'external-address') || callsPortOfNode(facts, flow),
        sameClients.warns(
          `on Cilium, ${announcements['egress-to-node-ports']}: ${firstFew(allowing)}`,
          `let these pods use the Service's own name. ${unrecorded}`,
        ),
      ),
  ].filter((one) => one !== false)
  // Both have the same remedy, so they are one thing to decide.
  const [first, second] = risks
  const isOne = first !== undefined && second !== undefined && first.kind === second.kind
  return orFine(
    [
      ...clientsCut(cut),
      ...(facts.kube.cilium.config === null ? [...masqueradedCut(facts, rest), ...clientsLetIn(facts)] : []),
      ...(isOne ? [{ ...first, detail: `${first.detail}. Also, ${second.detail}` }] : risks),
    ],
    sameClients,
    'no policy behind a NodePort or host port filters by source',
  )
}
