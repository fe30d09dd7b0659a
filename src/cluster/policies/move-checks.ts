/** Whether the NetworkPolicies mean the same once the pods are on Cilium. Pure. */

import type { Finding } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { trialRuns } from '../../model/rules/effects.ts'
import type { Rule, Situation } from '../../model/rules/rule.ts'
import { about, firstFew } from '../../model/steps/finding.ts'
import { asBeforeMove } from '../cilium/before-move.ts'
import { namespacedName } from '../pods/namespaced-name.ts'
import { isOn } from '../values/paths.ts'
import {
  deniedAlike,
  hostNetworkPeers,
  letRunCorrect,
  noHostNetworkPeer,
  pingUnderPolicies,
  policiesSame,
  sameConnections,
} from './checks.ts'
import type { Correction } from './correction.ts'
import { callersStayAdmitted } from './node-port-calls.ts'
import { nodePortsSame } from './node-ports.ts'
import { sameClients } from './outside-clients.ts'
import { translatedPortsSame } from './translated-ports.ts'

/** A rule counts on corrections only while a step will still make them. Afterwards, it judges those that the cluster has. */
export const withCorrectionsToCome = ({ inventory, effects }: Situation): Inventory => ({
  ...inventory,
  cilium: { ...inventory.cilium, correctPolicies: effects.has('corrects-policies') },
})

function howToGetCorrection({ inventory, allEffects }: Situation): string {
  if (!inventory.cilium.correctPolicies) return letRunCorrect
  return allEffects.has('corrects-policies')
    ? 'this policy is newer than the run, or something has undone its correction. Write it so that both read it alike: docs/policies.md#ipblock. Or stop what undoes corrections, run migrate rollback, and make a new plan'
    : 'add the steps policies-corrected and policies-allow-nodes to your runbook'
}

function differences(now: Facts, run: Situation): Finding[] {
  const inventory = withCorrectionsToCome(run)
  return [...policiesSame(now, inventory), ...translatedPortsSame(now, inventory)].map((one) =>
    one.fix === letRunCorrect ? { ...one, fix: howToGetCorrection(run) } : one,
  )
}

const correctedBy = ({ made }: Situation): string[] =>
  made.flatMap(({ change }): Correction[] => Object(change).corrections ?? []).map(({ policy }) => policy)

/** In the trial, an owner writes new policies for Cilium. Only those that the run has corrected must keep their meaning. */
function correctionsLost(now: Facts, run: Situation): Finding[] {
  const corrected = new Set(correctedBy(run))
  return differences(now, run).filter(({ accept }) => accept?.some((name) => corrected.has(name.replace(/^.*:/, ''))))
}

const toRange = (cidr: string) => ({
  name: 'out',
  spec: {
    podSelector: () => ({ matchLabels: {}, matchExpressions: [] }),
    policyTypes: ['Egress'],
    ingress: [],
    egress: [{ to: [{ podSelector: null, namespaceSelector: null, ipBlock: { cidr, except: [] } }], ports: [] }],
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
  about: ['switches-pods', 'ends-trial'],
  step: 'policies-same',
  when: (run) => !trialRuns(run) || correctedBy(run).length > 0,
  ...asBeforeMove(['kube', 'unit', 'k3s', 'host', 'network'], (now, run) =>
    trialRuns(run)
      ? correctionsLost(now, run)
      : [...differences(now, run), ...hostNetworkPeers(now), pingUnderPolicies(now)],
  ),
  reason:
    'Cilium reads some NetworkPolicies differently from kube-router. The run [corrects](../policies.md#corrections) what it can, early and once. So a policy that is written later stops the switch too, as does a correction that a pipeline has undone. In the trial, that stops the commit.',
  remedy: 'Name pods by their labels, and let a range cover all nodes or none.',
  restsOn: {
    source: 'kube-router v2.12.1, pkg/controllers/netpol/policy.go; Cilium v1.19.6, pkg/policy/types/selector.go',
  },
  examples: [
    {
      fires: { 'kube.policies+': toRange('192.168.77.21/32') },
      remedy: { 'kube.policies.1.spec.egress.0.to.0.ipBlock.cidr': '0.0.0.0/0' },
    },
    { in: 'prepared', fires: { 'kube.policies+': toRange('0.0.0.0/0') }, remedy: 'undo' },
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
    ...callersStayAdmitted(now, withCorrectionsToCome(run)),
    ...nodePortsSame(now),
  ]),
  reason:
    "Behind a NodePort, host port or load balancer, kube-router judges the true client. Cilium judges the source that is left after a node has masqueraded it, and no `ipBlock` matches a node. IPv4 and IPv6 count separately. No recording shows the calls of a node's own programs, so an `ipBlock` for the LAN that admits other nodes to such a port blocks even without a recorded call.",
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
