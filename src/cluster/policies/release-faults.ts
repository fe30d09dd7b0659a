/** What on a cluster sets off the holes that some releases of Cilium have in their policies: docs/versions.md#known-faults. Pure. */

import type { KubePod } from '../../access/kube/facts.ts'
import { podsBehind, type Service } from '../../access/kube/services.ts'
import type { CiliumSettings } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { balancesPacketsForGateways, needsBtfForSockets, skipsPolicyAfterItself } from '../cilium/release-table.ts'
import { versionsOf } from '../cilium/releases.ts'
import { kubeProxyRuns } from '../k3s/service-flags.ts'
import { namespacedName } from '../pods/namespaced-name.ts'
import { needsPacketServices } from '../pods/packet-services.ts'
import { hasEnded } from '../pods/readiness.ts'
import { flowNameOf } from '../pods/workload.ts'
import { ownValuesOfMove } from '../values/from-the-start.ts'
import { isOn, type Values } from '../values/paths.ts'
import { valuesAsked } from '../values/ports.ts'
import { valueAt } from '../values/value-checks.ts'
import { policiesOf } from './verdict.ts'

/*
 * cilium#48521: a pod that calls itself through a Service leaves a flag in a buffer of its own programs, one for each CPU
 * (`cilium_tail_call_buffer4` in bpf/bpf_lxc.c). New connections to that pod then skip its ingress policies, until a packet
 * of a known one passes that CPU. Only a Service that is translated in the packets sets the flag.
 */

/** Accepts that fault, both in the plan and in the check of the traffic. */
export const policySkippedOnce = 'policy-skipped-once'

const atSockets = 'write socketLB: {enabled: true, hostNamespaceOnly: false} under cilium.values'
const callDirectly = 'let the pod call localhost or its own address in place of the Service'

export const faultAfterItself = {
  what: "After a pod has called itself through a Service, Cilium can let the first packet of a forbidden connection past that pod's ingress policies (cilium#48521): a UDP datagram arrives, and TCP gets its handshake",
  fix: `${callDirectly}, or see docs/versions.md#a-pod-that-calls-itself`,
}

const isGuarded = ({ policies }: Facts['kube'], pod: KubePod): boolean =>
  policiesOf(policies, pod, 'Ingress').length > 0

/** Whether a probe from this pod to this Service could set the fault off. */
export const mayOpenItself = (kube: Facts['kube'], pod: KubePod, service: Service | undefined): boolean =>
  service !== undefined && podsBehind([pod], service).length > 0 && isGuarded(kube, pod)

const replacesKubeProxy = (facts: Facts, cilium: CiliumSettings, values: Values): boolean =>
  cilium.kubeProxyReplacement || !kubeProxyRuns(facts) || isOn(values, 'kubeProxyReplacement')

const mustBalancePackets = (version: string, values: Values): boolean =>
  isOn(values, 'socketLB.hostNamespaceOnly') ||
  (isOn(values, 'gatewayAPI.enabled') && balancesPacketsForGateways(version))

/** Whether the release has the fault, with the values of the move or with those at the end. */
export function skipsPolicies(facts: Facts, cilium: CiliumSettings): boolean {
  const balancesPackets = (values: Values) =>
    mustBalancePackets(cilium.version, values) ||
    // In place of kube-proxy, `migrate` adds hostNamespaceOnly to values that don't name it.
    (replacesKubeProxy(facts, cilium, values)
      ? valueAt(values, 'socketLB.hostNamespaceOnly') === undefined
      : !isOn(values, 'socketLB.enabled'))
  return skipsPolicyAfterItself(cilium.version) && [ownValuesOfMove(cilium), valuesAsked(cilium)].some(balancesPackets)
}

/** The workloads with an ingress policy that were recorded calling a Service which may lead back to the calling pod. */
export function selfCallers(facts: Facts, cilium: CiliumSettings): string[] {
  const { kube, flows } = facts
  const servesEveryAddress = replacesKubeProxy(facts, cilium, valuesAsked(cilium))
  const pods = Map.groupBy(kube.pods, flowNameOf)
  const services = new Map(kube.services.map((one) => [namespacedName(one), one]))
  const calls = (flows?.flows ?? []).filter(({ client, server, via, service: name, front, masqueraded }) => {
    const [service, own = []] = [services.get(name ?? ''), pods.get(client.name)]
    if (client.kind !== 'workload' || service === undefined) return false
    // Beside kube-proxy, Cilium leaves NodePorts and load balancers to it.
    if (!servesEveryAddress && via !== 'cluster-ip' && !service.externalIps?.includes(front?.address ?? ''))
      return false
    // A replica that calls its primary is not behind that Service. kube-proxy masquerades a pod that it sends back to itself.
    const hasMetItself = masqueraded && server.name === client.name
    const isBehind = hasMetItself || podsBehind(own, service).length === own.length
    return isBehind && own.some((pod) => mayOpenItself(kube, pod, service))
  })
  return [...new Set(calls.map(({ client }) => client.name))]
}

/** It names the values only where they work, and break no pod. */
export function howToCloseHole(facts: Facts, cilium: CiliumSettings): string {
  const inApplication = `${callDirectly}, wait two minutes, and run migrate baseline again`
  const needsPackets =
    mustBalancePackets(cilium.version, valuesAsked(cilium)) ||
    needsPacketServices(facts) ||
    (versionsOf(facts).lacksBtf && needsBtfForSockets(cilium.version))
  return needsPackets
    ? inApplication
    : `${atSockets}, which resets the pods' open connections to Services once. Or ${inApplication}`
}

/** cilium#48027: the workloads that Cilium would take for the node. */
export function labelledAsHost({ kube, flows }: Facts): string[] {
  const running = kube.pods.filter((pod) => !pod.hostNetwork && !hasEnded(pod))
  const labelsOf = [
    ...running.map((pod) => [flowNameOf(pod), pod.labels] as const),
    ...Object.entries(flows?.cronJobs ?? {}),
    ...Object.entries(flows?.controllers ?? {}).map(([name, { labels }]) => [name, labels] as const),
  ]
  return [...new Set(labelsOf.flatMap(([name, labels]) => (Object.hasOwn(labels, 'host') ? name : [])))]
}
