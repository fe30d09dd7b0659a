/** Whether the NetworkPolicies mean the same once the pods are on Cilium. Pure. */

import type { Rule } from '../../model/rules/rule.ts'
import { about, firstFew } from '../../model/steps/finding.ts'
import { asBeforeMove } from '../cilium/before-move.ts'
import { namespacedName } from '../pods/namespaced-name.ts'
import { isOn } from '../values/paths.ts'
import { withMatchMode } from '../values/range-matching.ts'
import {
  deniedAlike,
  hostNetworkPeers,
  noHostNetworkPeer,
  pingUnderPolicies,
  policiesSame,
  sameConnections,
} from './checks.ts'
import { withPlannedCorrections } from './earlier-releases/correction.ts'
import { callersStayAdmitted } from './node-port-calls.ts'
import { nodePortsSame } from './node-ports.ts'
import { sameClients } from './outside-clients.ts'
import { translatedPortsSame } from './translated-ports.ts'

const toRange = (cidr: string, except: string[] = []) => ({
  name: 'out',
  spec: {
    podSelector: () => ({ matchLabels: {}, matchExpressions: [] }),
    policyTypes: ['Egress'],
    ingress: [],
    egress: [{ to: [{ podSelector: null, namespaceSelector: null, ipBlock: { cidr, except } }], ports: [] }],
  },
})

export const policiesMeanTheSame: Rule = {
  checks: [sameConnections, noHostNetworkPeer, deniedAlike],
  accepts: {
    'policy-opens:NAMESPACE/NAME': 'that NetworkPolicy [allows more](../policies.md#differences) under Cilium',
    'policy-closes:NAMESPACE/NAME': 'that NetworkPolicy allows less under Cilium',
    'policies-not-compared:NAMESPACE':
      'that namespace has too many pods, policies or overlapping exceptions to compare them all',
  },
  about: ['switches-pods'],
  step: 'policies-same',
  ...asBeforeMove(['kube', 'unit', 'k3s', 'host', 'network'], (now, run) => {
    const [then, { cilium }] = [withPlannedCorrections(now, run), withMatchMode(run)]
    return [
      ...policiesSame(then, cilium),
      ...translatedPortsSame(then, cilium),
      ...hostNetworkPeers(now),
      pingUnderPolicies(now),
    ]
  }),
  reason:
    'The move sets `policyCIDRMatchMode`, so that an `ipBlock` matches pods and nodes. Cilium still reads [some NetworkPolicies](../policies.md#differences) differently from kube-router, and the run changes none of them. A policy that is written after the plan stops the switch too.',
  remedy: 'Apply the edit that `migrate policies -o FOLDER` writes. Name pods by their labels.',
  restsOn: {
    seen: "an egress rule for `0.0.0.0/0` except the pod range lost the pod's own node, and one for the pod range opened that node",
    source: 'kube-router v2.12.1, pkg/controllers/netpol/policy.go; Cilium v1.20.6, pkg/policy/types/selector.go',
  },
  examples: [
    {
      fires: { 'kube.policies+': toRange('10.42.0.0/16') },
      remedy: {
        'kube.policies.1.spec.egress.0.to.0.ipBlock': null,
        'kube.policies.1.spec.egress.0.to.0.namespaceSelector': { matchLabels: {}, matchExpressions: [] },
      },
    },
    { in: 'prepared', fires: { 'kube.policies+': toRange('0.0.0.0/0', ['10.42.0.0/16']) }, remedy: 'undo' },
  ],
}

export const policiesSeeSameClients: Rule = {
  checks: [sameClients],
  accepts: {
    'outside-clients:NAMESPACE/SERVICE':
      'clients that a policy admits by `ipBlock`, or as the node that masquerades them, lose that Service',
    'policy-opens:NAMESPACE/NAME': 'the clients that an `except` of this policy refuses get in',
    'node-port-callers:NAMESPACE/NAME':
      "a policy cuts [the calls of nodes or pods](../policies.md#ipblock) at this Service's or workload's port on another node",
  },
  about: ['switches-pods'],
  step: 'policies-same',
  ...asBeforeMove(['kube', 'unit', 'k3s', 'host', 'network'], (now, run) => [
    ...callersStayAdmitted(withPlannedCorrections(now, run), withMatchMode(run)),
    ...nodePortsSame(now),
  ]),
  reason:
    "Behind a NodePort, host port or load balancer, kube-router judges the true client. Cilium judges the source that is left after a node has masqueraded it. IPv4 and IPv6 count separately. No recording shows the calls of a node's own programs, so an `ipBlock` for the LAN that admits other nodes to such a port blocks even without a recorded call.",
  remedy: "Set `externalTrafficPolicy: Local`, and let pods use the Service's own name.",
  restsOn: { seen: 'docs/traffic.md' },
  examples: [
    {
      fires: {
        'kube.policies.0.spec.podSelector.matchLabels.app': 'shop',
        'kube.policies.0.spec.ingress.0.from.0': {
          podSelector: null,
          ipBlock: { cidr: '198.51.100.0/24', except: [] },
        },
      },
      remedy: 'undo',
    },
  ],
}

const isSctp = ({ protocol }: { protocol: string }): boolean => protocol === 'SCTP'

export const sctpGetsThrough: Rule = {
  checks: [about('policies-sctp', 'Cilium lets SCTP through where pods need it')],
  about: ['switches-pods'],
  step: 'policies-same',
  reads: ['kube'],
  find({ kube }, { inventory }, here) {
    if (isOn(inventory.cilium.values, 'sctp.enabled')) return here.fine('sctp.enabled is set')
    const pods = kube.pods.filter(({ containerPorts = [] }) => containerPorts.some(isSctp))
    // A pod need not declare its ports.
    const users = pods.length > 0 ? pods : kube.services.filter(({ ports }) => ports.some(isSctp))
    return here.blocksIf(
      users.length > 0 ? `${firstFew(users.map(namespacedName))} would lose SCTP: Cilium drops it by default` : null,
      'set sctp.enabled: true (beta) under cilium.values in the inventory',
      'no pod and no Service names an SCTP port',
    )
  },
  reason: 'By default, Cilium drops all SCTP, with or without a policy.',
  remedy: 'Set `sctp.enabled: true` under `cilium.values`.',
  restsOn: { source: 'Cilium v1.19.6, Documentation/configuration/sctp.rst' },
  examples: [
    { fires: { 'kube.services.3.ports.0.protocol': 'SCTP' }, remedy: { 'inventory.cilium.values.sctp.enabled': true } },
  ],
}
