import {
  agentsAdmitted,
  ciliumRemovable,
  helmJobFitsMove,
  installerReady,
  kubernetesTested,
  noOtherCilium,
} from '../../changes/release/checks.ts'
import { backendOf } from '../../cluster/flannel/network.ts'
import { imagesUsable } from '../../cluster/values/images.ts'
import { knownFaults } from '../../cluster/values/known-faults.ts'
import { policiesStayOn } from '../../cluster/values/policies-off.ts'
import { routedByTunnel } from '../../cluster/values/routing-checks.ts'
import { trafficNotCutInMove } from '../../cluster/values/traffic-cut.ts'
import { valuesSafe } from '../../cluster/values/value-checks.ts'
import type { StepTable } from '../../model/steps/declare.ts'
import { preflightGate } from '../../model/steps/step.ts'
import { cniDirsAgree } from './cni-checks.ts'
import { webhooksReachable } from './pod-checks.ts'
import { nothingEndsWithCilium, withoutCiliumReads } from './without-cilium.ts'

export const ciliumChecks = {
  'installer-ready': ({ inventory }) =>
    preflightGate({
      title: 'Cilium can be installed',
      why: 'A problem here would otherwise stop the run half-way.',
      reads: ['kube', 'operator', 'k3s', 'host', 'images', 'kernel'],
      check: (facts) => [
        ...kubernetesTested(facts, inventory.cilium),
        ...knownFaults(facts, inventory.cilium),
        ...imagesUsable(facts, inventory.cilium),
        ...noOtherCilium(facts),
        ...installerReady(facts, inventory.cilium.install),
        ...helmJobFitsMove(facts, inventory.cilium),
        agentsAdmitted(facts),
        ...valuesSafe(inventory, facts),
        ...trafficNotCutInMove(facts, inventory.cilium.values),
        ...policiesStayOn(facts, {}, inventory.cilium.values, () => 'cilium.values in the inventory'),
        ...(backendOf(facts) === 'host-gw'
          ? []
          : routedByTunnel(facts, "the move would switch Cilium's agents back to a tunnel one by one")),
      ],
    }),

  'cilium-removable': ({ inventory }) =>
    preflightGate({
      title: 'Cilium can be uninstalled',
      why: 'Only the tool that installed Cilium can uninstall it.',
      reads: ['operator', ...withoutCiliumReads],
      check: (facts) => [
        ...ciliumRemovable(facts, inventory.cilium.install),
        ...nothingEndsWithCilium(facts),
        ...routedByTunnel(facts, "migrate can't tell the routes that Cilium leaves behind from your own routes"),
      ],
    }),

  'cni-dirs': preflightGate({
    title: 'K3s looks for CNI configurations in the same directory on every node',
    why: "Cilium's chart has one directory for all nodes.",
    reads: ['k3s'],
    check: cniDirsAgree,
  }),

  'agents-can-start': preflightGate({
    title: "No admission webhook refuses new pods of Cilium's agents",
    why: "Cilium's agents are pods, and they are created while pods on different nodes do not reach each other.",
    reads: ['obstacles', 'kube'],
    check: webhooksReachable,
  }),
} satisfies StepTable
