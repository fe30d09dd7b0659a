/** The check that each path belongs to, and where to begin if it fails for no known cause. Pure. */

import { readAgentLog } from '../../cluster/cilium/agent-checks.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, type Check } from '../../model/steps/finding.ts'
import type { TrafficPath } from '../probes/facts.ts'
import { hopsOf, podsOn } from '../probes/path-ends.ts'
import { selecting } from '../probes/representatives.ts'
import { egressKept, whyPodsOnly } from './egress-findings.ts'
import { flowsHold, repairOf } from './flow-findings.ts'
import type { Judged } from './judge.ts'
import { pairsKept } from './pair-findings.ts'
import type { Sort } from './paths.ts'
import { dnsAnswers } from './policy-findings.ts'

/** Absent `look`: at what is dropped. */
type Subject = [check: Check, look?: string]

const hasPods = 'see whether the Service has pods: kubectl get endpointslices -A'

const ofKinds: Record<TrafficPath['kind'], Subject> = {
  'pod-to-node': [
    about('way-pod-to-node', 'pods reach the nodes'),
    "look at the node's firewall: it must allow the pod range",
  ],
  'node-to-pod': [
    about('way-node-to-pod', 'nodes reach the pods'),
    'on the sending node, look at the route: ip route get ADDRESS',
  ],
  'host-port': [
    about('way-host-port', 'host ports answer'),
    'see whether its pod is ready: kubectl get pods -A -o wide',
  ],
  'node-port': [about('way-node-port', 'NodePorts answer'), hasPods],
  'load-balancer': [
    about('way-load-balancer', 'LoadBalancer addresses answer'),
    "read the Service's events: kubectl describe service -n NAMESPACE NAME",
  ],
  ingress: [about('way-ingress', 'ingresses answer'), "read the ingress controller's log"],
  'aggregated-api': [
    about('way-aggregated-api', 'aggregated APIs answer'),
    'read their state: kubectl get apiservices',
  ],
  webhook: [about('way-webhook', 'the API server reaches the admission webhooks'), hasPods],
}

const ofSorts: Partial<Record<Sort, Subject>> = {
  policy: [about('pairs-allowed', 'connections that policies allow work')],
  dns: [dnsAnswers],
  datagram: [about('datagrams', 'small and large UDP datagrams arrive')],
  egress: [egressKept, whyPodsOnly],
  'host-port': [
    about('host-ports', 'host ports forward to their pods'),
    "on the port's node, look at its rules: iptables -t nat -S CNI-HOSTPORT-DNAT",
  ],
  large: [
    about('large-packets', 'large packets arrive on other nodes'),
    "the pods' MTU is too large for the network between these nodes. With VXLAN, the pods' MTU must be 50 bytes less than that of the node's interface: set MTU in the values of Cilium's chart, and recreate the pods",
  ],
  'new-pod': [
    about('new-pods', 'a new pod gets an address, and reaches DNS and Services'),
    `look at the first file in /etc/cni/net.d on that node, and at the Helm values under cni. Then ${readAgentLog}`,
  ],
  flow: [flowsHold],
}

const subjectOf = (path: Judged): Subject =>
  path.sort === 'north-south' ? ofKinds[path.kind] : (ofSorts[path.sort] ?? [pairsKept])

export const checkOf = (path: Judged): Check => subjectOf(path)[0]

export const seeDrops = (now: Facts, where: string): string =>
  now.kube.cilium.config === null
    ? `look at the rules and routes of ${where}: iptables-save, ip route`
    : `see what is dropped: run cilium-dbg monitor --type drop in the Cilium pod of ${where}`

const hasIpBlock = (path: Judged, now: Facts): boolean =>
  podsOn(path, now).some((pod) => JSON.stringify(selecting(now.kube.policies, pod)).includes('"ipBlock":{'))

/** @param all those that fail with it */
export function whereToLook(path: Judged, all: readonly Judged[], now: Facts): string {
  const [, look] = subjectOf(path)
  if (path.sort === 'flow') return repairOf(path.seen)
  if (path.sort === 'datagram' && all.some((one) => one.sort === 'datagram' && one.arrivedBytes?.length))
    return "small datagrams arrive, so compare the MTUs of the pod's interfaces, cilium_host and the node's own: ip link. If an earlier release of migrate moved the pods: migrate plan --runbook after-update. Between nodes, a firewall may drop fragments"
  if (path.isWithdrawn) return `${look}. ServiceLB's pods are kube-system/svclb-*`
  if (path.sort === 'north-south' && hopsOf(path, now).at(-1)?.service?.localOnly)
    return 'the Service has externalTrafficPolicy: Local: docs/traffic.md'
  if (look !== undefined) return look
  return hasIpBlock(path, now)
    ? 'look for policies whose ipBlock is meant for pods, nodes or the API (docs/policies.md#ipblock)'
    : seeDrops(now, "the destination's node")
}
