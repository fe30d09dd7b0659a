import { kernelHasBtf, kernelVersion } from '../../cluster/cilium/kernel-checks.ts'
import { iptablesFitsCilium } from '../../cluster/cilium/old-iptables.ts'
import { firewallKept } from '../../cluster/firewall/checks.ts'
import { ipv6StaysOff } from '../../cluster/firewall/ipv6-off.ts'
import { backendOf } from '../../cluster/flannel/network.ts'
import { bpfMounted, cgroupV2, kernelOptions, rpFilter } from '../../cluster/host/kernel-checks.ts'
import { programsInstalled } from '../../cluster/host/programs.ts'
import { noIdleCiliumPolicies, policiesEnforcedNow } from '../../cluster/policies/checks.ts'
import { btfNeed } from '../../cluster/values/btf.ts'
import { mtuFits } from '../../cluster/values/mtu-checks.ts'
import { ciliumValues } from '../../cluster/values/values.ts'
import { type Finding, isBlocking } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { besideFlannel, type StepTable, withOptions } from '../../model/steps/declare.ts'
import { preflightGate } from '../../model/steps/step.ts'
import { pathsOfValues } from '../../traffic/probes/node-paths.ts'
import { checksumOffload } from './card-checks.ts'
import { goal, goalAmong, timed } from './goal.ts'
import { clocksAgree, diskSpaceFree, namesResolve } from './host-checks.ts'
import { foreignRules, oneIptablesBackend, rulesOfIptablesOnly } from './netfilter-checks.ts'
import { firewallOpen, portsOpen, tunnelOpenInWireguard, tunnelStaysInTailscale } from './network-checks.ts'
import { nodesAcceptPods, nodesAcceptRoutedPods } from './pods-accepted.ts'
import { sameUplink } from './uplink.ts'

/** Without the nodes' interfaces there are no values, and `ranges-free` blocks. */
const firewallKeptInMove = (facts: Facts, inventory: Inventory): Finding[] =>
  mtuFits(facts, inventory).some(isBlocking)
    ? []
    : firewallKept(facts, inventory, 'flannel', ciliumValues(inventory, facts, 'enforcing'))

export const nodeChecks = {
  'rule-sets': withOptions({ goal, besideFlannel }, ({ inventory, goal, besideFlannel }) =>
    timed(
      goal,
      preflightGate({
        title: "migrate understands the nodes' firewall rules",
        why: 'migrate leaves a rule that it does not understand in place, where it could block traffic.',
        reads: goal === 'cilium' ? ['netfilter', 'k3s', 'kube', 'host', 'network'] : ['netfilter', 'host'],
        check: (facts) => [
          ...rulesOfIptablesOnly(facts),
          ...oneIptablesBackend(facts),
          ...(goal === 'cilium' && besideFlannel ? iptablesFitsCilium(facts) : []),
          ...(goal === 'cilium'
            ? [
                ...policiesEnforcedNow(facts),
                ...noIdleCiliumPolicies(facts),
                ...foreignRules(facts, inventory.cilium.move),
                ...firewallKeptInMove(facts, inventory),
              ]
            : programsInstalled(facts)),
        ],
      }),
    ),
  ),

  'hosts-fit': ({ inventory }) =>
    preflightGate({
      title: 'The nodes have enough disk space, matching clocks and the needed programs',
      why: 'A problem here would otherwise stop the run half-way.',
      reads: ['host', 'etcd', 'netfilter', 'kube'],
      check: (facts) => [
        ...clocksAgree(facts),
        ...diskSpaceFree(facts, inventory),
        ...namesResolve(facts),
        ...programsInstalled(facts),
      ],
    }),

  'kernels-fit': withOptions({ goal: goalAmong(['cilium', 'services']).default('cilium') }, ({ inventory, goal }) =>
    goal === 'cilium'
      ? preflightGate({
          title: 'The kernels have what Cilium needs',
          why: 'If a Cilium agent cannot load its eBPF programs, no pod can start on its node.',
          reads: ['kernel', 'host', 'upkeep', 'network', 'kube', 'k3s'],
          check: (facts) => [
            ...kernelVersion(facts, inventory),
            ...kernelOptions(facts, backendOf(facts) !== 'host-gw'),
            ...kernelHasBtf(facts, btfNeed(facts, inventory.cilium)),
            ...bpfMounted(facts),
            ...cgroupV2(facts),
            ...rpFilter(facts, inventory),
            ...ipv6StaysOff(facts),
            ...checksumOffload(facts),
          ],
        })
      : preflightGate({
          title: 'The nodes have what Cilium needs for Services',
          why: "Cilium translates a Service's address in the kernel when a program connects.",
          reads: ['kernel', 'host', 'firewall'],
          check: (facts) => [...kernelVersion(facts, inventory), ...cgroupV2(facts)],
        }),
  ),

  'network-open': ({ inventory, facts: planned }) =>
    preflightGate({
      title: "The network between the nodes lets Cilium's traffic through",
      why: "If a firewall blocks one of Cilium's ports, Cilium seems broken.",
      reads: ['paths', 'firewall', 'netfilter', 'host', 'network', 'k3s', 'kube', 'etcd'],
      check: (facts) => [
        ...sameUplink(facts),
        ...tunnelStaysInTailscale(facts),
        ...portsOpen(facts, pathsOfValues(facts, inventory.cilium)),
        ...tunnelOpenInWireguard(facts, inventory),
        ...firewallOpen(facts, inventory),
        ...nodesAcceptPods(facts, inventory),
        ...(backendOf(facts) === 'host-gw' ? nodesAcceptRoutedPods(facts, inventory.cilium.move, planned) : []),
      ],
    }),
} satisfies StepTable
