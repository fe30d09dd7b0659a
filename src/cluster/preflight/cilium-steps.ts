import type { z } from 'zod'
import { parseYaml } from '../../base/yaml-text.ts'
import type { Finding } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import { releaseChange, values } from '../agents/release-change.ts'
import { agentsEverywhere } from '../cilium/agent-checks.ts'
import type { Facts } from '../facts/facts.ts'
import {
  agentsAdmitted,
  ciliumRemovable,
  installerReady,
  kubernetesTested,
  noOtherCilium,
  releaseChangeable,
} from '../release/checks.ts'
import { type StepTable, withOptions } from '../steps/declare.ts'
import { preflightGate } from '../steps/step.ts'
import { devicesFit } from '../values/device-checks.ts'
import { imagesUsable } from '../values/images.ts'
import { knownFaults } from '../values/known-faults.ts'
import { ciliumNodePorts } from '../values/node-ports.ts'
import { routedByTunnel, routingValuesSafe } from '../values/routing-checks.ts'
import { valuesSafe } from '../values/value-checks.ts'
import { cniDirsAgree } from './cni-checks.ts'
import { apiPaths } from './goal.ts'
import { hostPorts } from './host-ports.ts'
import { apiWithoutServices, servicesSafe } from './kube-proxy-checks.ts'
import { limitsWithoutKubeProxy } from './kube-proxy-limits.ts'
import { serviceLbBypassed } from './local-addresses.ts'
import { webhooksReachable } from './pod-checks.ts'

function releaseFitsNodes(facts: Facts, inventory: Inventory, wanted: z.output<typeof values>): Finding[] {
  if (facts.kube.cilium.chart === null) return []
  const change = releaseChange({ inventory, facts }, wanted)
  const [before, after] = [parseYaml(change.before) ?? {}, parseYaml(change.after)]
  const found = devicesFit(facts, after, before)
  if (wanted !== 'services') return found
  const withoutProxy = { ...inventory, cilium: { ...inventory.cilium, kubeProxyReplacement: true } }
  const ports = hostPorts(facts, withoutProxy, ciliumNodePorts(after) ?? undefined)
  return [...found, ...limitsWithoutKubeProxy(facts, after), ...serviceLbBypassed(facts, inventory.cilium), ...ports]
}

export const ciliumChecks = {
  'installer-ready': ({ inventory }) =>
    preflightGate({
      title: 'Cilium can be installed',
      why: 'Better now than in the middle of the run.',
      reads: ['kube', 'operator', 'k3s', 'host', 'images'],
      check: (facts) => [
        ...kubernetesTested(facts, inventory.cilium),
        ...knownFaults(facts, inventory.cilium),
        ...imagesUsable(facts, inventory.cilium),
        ...noOtherCilium(facts),
        ...installerReady(facts, inventory.cilium.install),
        ...agentsAdmitted(facts),
        ...valuesSafe(inventory),
        ...routedByTunnel(facts, 'agents would be brought back to the tunnel one by one'),
      ],
    }),

  'cilium-removable': ({ inventory }) =>
    preflightGate({
      title: 'Cilium can be uninstalled',
      why: 'Only what installed Cilium can uninstall it.',
      reads: ['kube', 'operator', 'k3s'],
      check: (facts) => [
        ...ciliumRemovable(facts, inventory.cilium.install),
        ...routedByTunnel(facts, "the routes that it leaves to other nodes look like anyone else's"),
      ],
    }),

  'cni-dirs': preflightGate({
    title: 'K3s looks for CNI configurations in the same directory on every node',
    why: "Cilium's chart has one directory for all nodes.",
    reads: ['k3s'],
    check: cniDirsAgree,
  }),

  'release-fits': withOptions({ values }, ({ inventory, values }) =>
    values === 'services'
      ? preflightGate({
          title: "Cilium's release can be changed, and its agents need no kube-proxy",
          why: 'An agent that finds no API never starts, and its node has no Services.',
          reads: ['kube', 'operator', 'k3s', 'host', 'network', 'kernel', 'obstacles', ...apiPaths(inventory)],
          check: (facts) => [
            ...releaseChangeable(facts, inventory.cilium),
            ...agentsEverywhere(facts),
            ...servicesSafe(facts),
            ...apiWithoutServices(facts, inventory),
            ...releaseFitsNodes(facts, inventory, values),
          ],
        })
      : preflightGate({
          title: "Cilium's release can be changed, and its values fit the new mode",
          why: 'With values that do not fit, no agent would start again on any node.',
          reads: ['kube', 'operator', 'k3s', 'host', 'network'],
          check: (facts) => [
            ...releaseChangeable(facts, inventory.cilium),
            ...agentsEverywhere(facts),
            ...routingValuesSafe(facts, values === 'native' ? 'native' : 'tunnel'),
            ...releaseFitsNodes(facts, inventory, values),
          ],
        }),
  ),

  'agents-can-start': preflightGate({
    title: 'No webhook refuses new agents',
    why: 'Agents are pods, and they are created while pods on different nodes do not reach each other.',
    reads: ['obstacles', 'kube'],
    check: webhooksReachable,
  }),
} satisfies StepTable
