/** What Cilium changes at the external addresses of Services, mostly with externalTrafficPolicy: Local: docs/traffic.md. Pure. */

import { podsBehind } from '../../access/kube/services.ts'
import { servesBalancersBesideKubeProxy, tellsHostPortFromBalancer } from '../../cluster/cilium/release-table.ts'
import { kubeProxyRuns, serviceLbRuns } from '../../cluster/k3s/service-flags.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { isOfServiceLb } from '../../cluster/pods/turns.ts'
import { callsNodePortOf, callsPortOfNode, policiesRefusingCallers } from '../../cluster/policies/node-port-calls.ts'
import { guardedPorts } from '../../cluster/policies/node-ports.ts'
import { admitsByAddress, admitsOnlyAs, outsideClientsOf } from '../../cluster/policies/outside-clients.ts'
import { takeReleaseWithout } from '../../cluster/values/known-faults.ts'
import { servicesAtNodes } from '../../cluster/values/node-addresses.ts'
import type { Finding } from '../../engine/model.ts'
import type { CiliumSettings } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { announcements } from '../../model/steps/announcements.ts'
import {
  type About,
  about,
  firstFew,
  namesOf,
  orFine,
  readAgain,
  unlessUnused,
  unrecorded,
} from '../../model/steps/finding.ts'

type Service = Facts['kube']['services'][number]

const named = (services: readonly Service[]) => firstFew(services.map(({ namespace, name }) => `${namespace}/${name}`))

const hasUdp = ({ ports }: Service): boolean => ports.some(({ protocol }) => protocol === 'UDP')

export const localAddressNames = (services: readonly Service[]): string[] =>
  namesOf('local-address', services.map(namespacedName))

export function lacksPodOnSomeNode({ kube }: Facts, service: Service): boolean {
  const pods = podsBehind(kube.pods, service)
  const ready = pods.filter((pod) => pod.ready || service.publishesUnready)
  // While no pod is ready, nothing answers on flannel either. Then it counts where the pods will be.
  const served = new Set((ready.length > 0 ? ready : pods).map(({ node }) => node))
  return kube.nodes.length > 1 && kube.nodes.some(({ name }) => !served.has(name))
}

/** For a Cilium on K3s' own pod range. With another range, `localServices` says more. */
export function localAddressesReached(facts: Facts, cilium: CiliumSettings): Finding[] {
  const check = about('external-addresses', 'pods reach the external addresses of Services')
  const { services, nodes } = facts.kube
  if (services.some(({ localOnly }) => localOnly === undefined))
    return [check.unsure('the saved facts do not say which Services have externalTrafficPolicy: Local', readAgain)]
  const local = services.filter(({ localOnly }) => localOnly && nodes.length > 1)
  const balanced = local.filter(({ type }) => type === 'LoadBalancer')
  // These releases then take a pod for a client outside.
  const hasFault =
    servesBalancersBesideKubeProxy(cilium.version) && !cilium.kubeProxyReplacement && kubeProxyRuns(facts)
  const warn = (some: readonly Service[], detail: (names: string) => string, fix: string) =>
    some.length === 0 ? [] : [check.warns(detail(named(some)), fix)]
  const harm = (all: readonly Service[], detail: (names: string) => string, fix: string) => {
    const some = all.filter((one) => lacksPodOnSomeNode(facts, one))
    return some.length === 0 ? [] : [check.harms(localAddressNames(some), detail(named(some)), fix)]
  }
  const ofPods = [
    ...harm(
      hasFault ? balanced : [],
      (names) =>
        `with Cilium ${cilium.version} beside kube-proxy, ${announcements['local-addresses']} (load balancer addresses, cilium#47204): ${names}. Single sign-on and cert-manager's self-check call such addresses`,
      `run a pod of each of these Services on every node, or ${takeReleaseWithout(servesBalancersBesideKubeProxy, facts, cilium)}`,
    ),
    ...harm(
      local.filter(({ externalIps }) => externalIps !== undefined),
      (names) => `on Cilium, ${announcements['local-addresses']} (externalIPs): ${names}`,
      "let pods use the Service's own name, or run a pod of each of these Services on every node",
    ),
  ]
  const found = [
    ...ofPods.map((one) =>
      unlessUnused(facts, ({ client, via }) => client.kind === 'workload' && via === 'external-address', one),
    ),
    ...warn(
      serviceLbRuns(facts) ? balanced.filter(hasUdp) : [],
      (names) =>
        `ServiceLB can lose large UDP packets on a node that runs no pod of a Service with externalTrafficPolicy: Local: ${names}`,
      "the Service does not publish such a node's address, and migrate can't see whether a client sends large packets there. Let clients use only the published addresses",
    ),
  ]
  return orFine(
    found,
    check,
    `Services with externalTrafficPolicy: Local: ${services.filter(({ localOnly }) => localOnly).length}`,
  )
}

/** For native routing beside kube-proxy: docs/traffic.md#with-native-routing */
export function localNodePortsLost(
  facts: Facts,
  recorded: Facts['flows'],
  here: About = about('local-node-ports', "pods reach other nodes' NodePorts"),
): Finding[] {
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
  return [
    ...(called.length === 0
      ? []
      : [here.harms(localAddressNames(called), `${lost}: ${named(called)}${refused}`, fixOfRecorded)]),
    ...(others.length === 0
      ? []
      : [
          unlessUnused(
            facts,
            (flow) => callsPortOfNode(facts, flow),
            here.warns(`${lost}: ${named(others)}`, `${fix}. ${unrecorded}`),
          ),
        ]),
  ]
}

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
  const here = about('servicelb-bypassed', 'clients of ServiceLB reach their Service directly')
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
        ? here.notes(`${detail}. ${untilAddresses}`)
        : here.warns(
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
  return [here.harms(names, [detail, ...effects].join('. '), names.length > withUdp.length ? keep : fix)]
}
