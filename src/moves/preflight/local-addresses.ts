/** What Cilium changes at the external addresses of Services, mostly with externalTrafficPolicy: Local: docs/traffic.md. Pure. */

import { podsBehind, type Service } from '../../access/kube/services.ts'
import { eitherOf, takeReleaseWithout } from '../../changes/release/other-release.ts'
import { asBeforeMove } from '../../cluster/cilium/before-move.ts'
import { servesBalancersBesideKubeProxy, tellsHostPortFromBalancer } from '../../cluster/cilium/release-table.ts'
import { backendOf } from '../../cluster/flannel/network.ts'
import { kubeProxyRuns, serviceLbRuns } from '../../cluster/k3s/service-flags.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { isOfServiceLb } from '../../cluster/pods/turns.ts'
import { callsNodePortOf, callsPortOfNode, policiesRefusingCallers } from '../../cluster/policies/node-port-calls.ts'
import { guardedPorts } from '../../cluster/policies/node-ports.ts'
import { admitsByAddress, admitsOnlyAs, outsideClientsOf } from '../../cluster/policies/outside-clients.ts'
import { servicesAtNodes } from '../../cluster/values/node-addresses.ts'
import type { Finding } from '../../engine/model.ts'
import type { CiliumSettings } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { announcements } from '../../model/steps/announcements.ts'
import {
  type About,
  about,
  type Check,
  firstFew,
  namesOf,
  orFine,
  readAgain,
  unlessUnused,
  unrecorded,
} from '../../model/steps/finding.ts'

const localNodePorts = about('local-node-ports', "pods reach other nodes' NodePorts")

const named = (services: readonly Service[]) => firstFew(services.map(({ namespace, name }) => `${namespace}/${name}`))

const hasUdp = ({ ports }: Service): boolean => ports.some(({ protocol }) => protocol === 'UDP')

const localAddressNames = (services: readonly Service[]): string[] =>
  namesOf('local-address', services.map(namespacedName))

function lacksPodOnSomeNode({ kube }: Facts, service: Service): boolean {
  const pods = podsBehind(kube.pods, service)
  const ready = pods.filter((pod) => pod.ready || service.publishesUnready)
  // While no pod is ready, nothing answers on flannel either. Then it counts where the pods will be.
  const served = new Set((ready.length > 0 ? ready : pods).map(({ node }) => node))
  return kube.nodes.length > 1 && kube.nodes.some(({ name }) => !served.has(name))
}

const addressesReached = about('external-addresses', 'pods reach the external addresses of Services')

const policyNotSaved = addressesReached.unsure(
  'the saved facts do not say which Services have externalTrafficPolicy: Local',
  readAgain,
)

/** For a Cilium on K3s' own pod range. With another range, `localServices` says more. */
export function localAddressesReached(facts: Facts, cilium: CiliumSettings): Finding[] {
  const { services, nodes } = facts.kube
  if (services.some(({ localOnly }) => localOnly === undefined)) return [policyNotSaved]
  const local = services.filter(({ localOnly }) => localOnly && nodes.length > 1)
  const balanced = local.filter(({ type }) => type === 'LoadBalancer')
  // These releases then take a pod for a client outside.
  const hasFault =
    servesBalancersBesideKubeProxy(cilium.version) && !cilium.kubeProxyReplacement && kubeProxyRuns(facts)
  const harm = (all: readonly Service[], detail: (names: string) => string, fix: string) => {
    const some = all.filter((one) => lacksPodOnSomeNode(facts, one))
    return some.length === 0 ? [] : [addressesReached.harms(localAddressNames(some), detail(named(some)), fix)]
  }
  const ofPods = [
    ...harm(
      hasFault ? balanced : [],
      (names) =>
        `with Cilium ${cilium.version} beside kube-proxy, ${announcements['local-addresses']} (load balancer addresses, cilium#47204): ${names}. Single sign-on and cert-manager's self-check call such addresses`,
      eitherOf(
        'run a pod of each of these Services on every node',
        takeReleaseWithout(servesBalancersBesideKubeProxy, facts, cilium),
      ),
    ),
    ...harm(
      local.filter(({ externalIps }) => externalIps !== undefined),
      (names) => `on Cilium, ${announcements['local-addresses']} (externalIPs): ${names}`,
      "let pods use the Service's own name, or run a pod of each of these Services on every node",
    ),
  ]
  const found = ofPods.map((one) =>
    unlessUnused(facts, ({ client, via }) => client.kind === 'workload' && via === 'external-address', one),
  )
  const withUdp = serviceLbRuns(facts) ? balanced.filter(hasUdp) : []
  if (withUdp.length > 0)
    found.push(
      addressesReached.warns(
        `ServiceLB can lose large UDP packets on a node that runs no pod of a Service with externalTrafficPolicy: Local: ${named(withUdp)}`,
        "the Service does not publish such a node's address, and migrate can't see whether a client sends large packets there. Let clients use only the published addresses",
      ),
    )
  return orFine(
    found,
    addressesReached,
    `Services with externalTrafficPolicy: Local: ${services.filter(({ localOnly }) => localOnly).length}`,
  )
}

/** For native routing beside kube-proxy: docs/reference/traffic.md#with-native-routing */
export function localNodePortsLost(facts: Facts, recorded: Facts['flows'], here: About = localNodePorts): Finding[] {
  const { services, nodes } = facts.kube
  if (nodes.length < 2) return []
  const local = services.filter(({ localOnly, ports }) => localOnly && ports.some(({ nodePort }) => nodePort))
  // A node without a pod of the Service does not answer today either.
  const isCalled = (service: Service) =>
    recorded?.flows.some((one) => (one.answered || one.via === 'node') && callsNodePortOf(one, service))
  const { called = [], others = [] } = Object.groupBy(local, (one) => (isCalled(one) ? 'called' : 'others'))
  const [lost, fix] = [announcements['local-node-ports'], "let pods use the Service's own name"]
  const refusing = [...new Set(called.flatMap((one) => policiesRefusingCallers(facts, recorded, one)))]
  const refused =
    refusing.length > 0
      ? `. Also, ${firstFew(refusing)} will see the calling pod instead of its node, and refuse it`
      : ''
  const fixOfRecorded = `set externalTrafficPolicy: Cluster. Or ${fix}, and then accept the name, because the recording keeps the call`
  const harm = here.harms(localAddressNames(called), `${lost}: ${named(called)}${refused}`, fixOfRecorded)
  const warning = here.warns(`${lost}: ${named(others)}`, `${fix}. ${unrecorded}`)
  return [
    ...(called.length === 0 ? [] : [harm]),
    ...(others.length === 0 ? [] : [unlessUnused(facts, (flow) => callsPortOfNode(facts, flow), warning)]),
  ]
}

export const reachedDirectly: Check = about('servicelb-bypassed', 'clients of ServiceLB reach their Service directly')

/**
 * Without kube-proxy, ServiceLB's host port and the Service's address are one entry for Cilium, and the last one written wins.
 * @param isReplaced a later stage of this plan replaces ServiceLB
 */
export function serviceLbBypassed(facts: Facts, cilium: CiliumSettings, isReplaced = false): Finding[] {
  const { services, policies, cilium: installed } = facts.kube
  const version = installed.chart?.version ?? cilium.version
  if (!serviceLbRuns(facts) || tellsHostPortFromBalancer(version)) return []
  const [atNodes, guarded] = [servicesAtNodes(facts), guardedPorts(facts)]
  const limitsEgress = policies.some(({ spec }) => spec.egress.length > 0)
  const harmed = services.filter(
    (one) =>
      atNodes.includes(named([one])) &&
      (one.localOnly || limitsEgress || guarded.includes(named([one])) || hasUdp(one)),
  )
  if (harmed.length === 0) return []
  const detail = `without kube-proxy, Cilium ${version} may send clients through ServiceLB's pod, after any restart of an agent (cilium#44730). Then policies, and Services with externalTrafficPolicy: Local, see that pod as the client, and large UDP packets are lost: ${named(harmed)}`
  const untilAddresses = 'That ends with the stage addresses, which replaces ServiceLB'
  const keep = 'keep kube-proxy'
  const fix = `${keep}, or let Cilium take the addresses over: docs/load-balancer.md`
  // Without kube-proxy, the fault is there already.
  const changing = kubeProxyRuns(facts) ? harmed : []
  const proxies = facts.kube.pods.filter((pod) => pod.namespace === 'kube-system' && isOfServiceLb(pod))
  const cut = changing.filter((one) => admitsByAddress(facts, one))
  const opened = changing.filter((one) => admitsOnlyAs(facts, one, proxies))
  const hidden = changing.filter(({ localOnly }) => localOnly)
  // Where a later stage ends the fault, lost packets are an interruption. A hidden address can open a list of clients meanwhile.
  const withUdp = isReplaced ? [] : changing.filter(hasUdp)
  const names = [
    ...cut.map(outsideClientsOf),
    ...namesOf('service-opens', opened.map(namespacedName)),
    ...namesOf('clients-hidden', hidden.map(namespacedName)),
    ...namesOf('large-datagrams', withUdp.map(namespacedName)),
  ]
  if (names.length === 0)
    return [
      isReplaced
        ? reachedDirectly.notes(`${detail}. ${untilAddresses}`)
        : reachedDirectly.warns(
            detail,
            `migrate can't see whether a client that was not recorded depends on that. If one does, ${fix}`,
          ),
    ]
  const effects = [
    cut.length > 0 && `A policy admits the clients of ${named(cut)} by ipBlock`,
    opened.length > 0 && `The policies of ${named(opened)} refuse clients outside the cluster, but admit that pod`,
    hidden.length > 0 && `These Services have externalTrafficPolicy: Local: ${named(hidden)}`,
    withUdp.length > 0 && `These Services have UDP ports: ${named(withUdp)}`,
    isReplaced && untilAddresses,
  ].filter(Boolean)
  // The stage addresses comes after the fault has begun.
  return [reachedDirectly.harms(names, [detail, ...effects].join('. '), names.length > withUdp.length ? keep : fix)]
}

/**
 * kube-proxy lets pods of its cluster-cidr reach external addresses of such Services on every node. Cilium's pods have another range.
 */
export function localServices(facts: Facts): Finding[] {
  const { services } = facts.kube
  if (services.some(({ localOnly }) => localOnly === undefined)) return [policyNotSaved]
  const found = services.filter((one) => one.localOnly && lacksPodOnSomeNode(facts, one))
  if (found.length === 0)
    return [addressesReached.fine('no Service with externalTrafficPolicy: Local lacks a pod on some node')]
  return [
    unlessUnused(
      facts,
      ({ client, via }) => client.kind === 'workload' && (via === 'external-address' || via === 'node'),
      addressesReached.harms(
        localAddressNames(found),
        `after the move, ${announcements['local-on-new-range']}: ${firstFew(found.map(namespacedName))}. Single sign-on and cert-manager's self-check call such addresses`,
        'run a pod of each of these Services on every node, or set cilium.podCidr in the inventory to keep',
      ),
    ),
  ]
}

const likeHostGw = about('native-like-host-gw', "Cilium's native routing behaves like flannel's host-gw")

/** What native routing beside kube-proxy does otherwise than host-gw: docs/networks.md#host-gw */
function directRouting(facts: Facts): Finding[] {
  if (backendOf(facts) !== 'host-gw' || facts.kube.nodes.length < 2) return []
  return [
    ...localNodePortsLost(facts, facts.flows, likeHostGw),
    likeHostGw.warns(
      "Cilium masquerades nothing between nodes. So firewalls and policies will see the address of the original client or pod, where they see a node's address today",
      "allow the pod range in the nodes' firewalls",
    ),
  ]
}

export const localServicesReached: Rule = {
  checks: [addressesReached, likeHostGw],
  accepts: {
    'local-address:NAMESPACE/SERVICE':
      "pods reach this Service's external addresses only from nodes that run one of its pods, or lose its NodePorts on other nodes",
  },
  about: ['switches-pods'],
  step: 'ranges-free',
  ...asBeforeMove(['kube', 'unit', 'k3s', 'host', 'kernel'], (now, { inventory: { cilium } }) => [
    ...(cilium.move.kind === 'in-place' ? localAddressesReached(now, cilium) : localServices(now)),
    ...directRouting(now),
  ]),
  reason:
    'kube-proxy lets every pod reach a Service with `externalTrafficPolicy: Local` at its external addresses. On Cilium, a pod [may count as a client outside](../traffic.md#from-the-switch-on).',
  remedy: "Let pods use the Service's own name, or run a pod of it on every node.",
  restsOn: { report: 'cilium#47204' },
  examples: [
    {
      fires: { 'inventory.cilium.version': '1.19.6', 'kube.services.5.localOnly': true, 'kube.pods.13.node': 's1' },
      remedy: { 'kube.pods.13.node': 'a1' },
    },
  ],
}
