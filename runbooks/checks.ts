/**
 * What has to be true before a cluster's network is changed: gates of the runbook's first phase. They are judged when
 * planning, which is what `migrate preflight` shows, and again just before the first change.
 *
 * Most stand for a trap that people have fallen into: docs/facts/traps.md lists them all, and what avoids each.
 */

import { imagesUsable } from '../src/cluster/cilium/images.ts'
import { knownFaults } from '../src/cluster/cilium/known-faults.ts'
import { mtuFits } from '../src/cluster/cilium/mtu-checks.ts'
import { oldRangeUnused } from '../src/cluster/cilium/old-range.ts'
import { hostPorts } from '../src/cluster/cilium/pod-checks.ts'
import { rangeLargeEnough, rangesFree } from '../src/cluster/cilium/pod-range-checks.ts'
import {
  agentsAdmitted,
  installerReady,
  kubernetesTested,
  noOtherCilium,
} from '../src/cluster/cilium/release-checks.ts'
import { routedByTunnel } from '../src/cluster/cilium/routing-checks.ts'
import { valuesSafe } from '../src/cluster/cilium/value-checks.ts'
import { cniFolderReady, noOtherPlugins } from '../src/cluster/cni/checks.ts'
import { datastoreReady, oneDatastore } from '../src/cluster/datastore/checks.ts'
import { withoutFlannel } from '../src/cluster/flannel/flags.ts'
import {
  clocksAgree,
  diskSpaceFree,
  filesLeftAlone,
  namesResolve,
  networkdKeepsRoutes,
  noAutomaticUpgrades,
} from '../src/cluster/host/host-checks.ts'
import {
  bpfMounted,
  cgroupV2,
  checksumOffload,
  kernelHasBtf,
  kernelOptions,
  kernelVersion,
  rpFilter,
} from '../src/cluster/host/kernel-checks.ts'
import { firewallOpen, portsOpen, sameUplink, tunnelStaysInTailscale } from '../src/cluster/host/network-checks.ts'
import { programsInstalled } from '../src/cluster/host/programs.ts'
import {
  containerdOwn,
  containersSurviveStop,
  dataDirDefault,
  egressSelector,
  inventoryComplete,
  k3sInPath,
  k3sRunning,
  k3sVersion,
  kubeProxyMode,
  localApi,
  nodeIpSet,
  onlyIpv4,
  virtualAddresses,
} from '../src/cluster/k3s/checks.ts'
import { clusterHealthy } from '../src/cluster/k3s/cluster-health.ts'
import {
  agentFlags,
  flagsEditable,
  flagsInForce,
  flagsSupported,
  flannelOverVxlan,
  serverFlagsAgree,
} from '../src/cluster/k3s/flag-checks.ts'
import { localServices } from '../src/cluster/kube-proxy/checks.ts'
import {
  foreignRules,
  nodesAcceptPods,
  oneIptablesBackend,
  rulesOfIptablesOnly,
} from '../src/cluster/netfilter/checks.ts'
import {
  budgetsAllow,
  dnsCaches,
  gitopsPaused,
  podsEndSoon,
  podsStartAgain,
  volumesSafe,
  webhooksReachable,
} from '../src/cluster/pods/checks.ts'
import {
  hostNetworkPeers,
  pingUnderPolicies,
  policiesEnforcedNow,
  policiesSame,
  sctpGetsThrough,
} from '../src/cluster/policies/checks.ts'
import { type Gate, preflightGate as gate, preflightGate } from '../src/cluster/steps/step.ts'
import type { Inventory } from '../src/inventory/schema.ts'
import { apiAddress, isLoopback } from '../src/inventory/schema.ts'

/** @param why what happens to a node that the inventory lacks */
export const inventoryAgrees = (inventory: Inventory, why: string): Gate =>
  preflightGate('inventory-complete', 'The inventory and the cluster agree', why, ['kube', 'k3s'], (facts) =>
    inventoryComplete(facts, inventory),
  )

/** What `localApi` reads: every node tries an API address that is not on loopback, which takes a while. */
export const apiPaths = ({ cilium }: Inventory): string[] => (isLoopback(apiAddress(cilium).host) ? [] : ['paths'])

/** For runbooks that only remove rules. */
export const rulesUnderstood: Gate = preflightGate(
  'rule-sets',
  'The rule sets are understood',
  'Rules that are not understood stay in force.',
  ['netfilter', 'host'],
  (facts) => [...rulesOfIptablesOnly(facts), ...oneIptablesBackend(facts), ...programsInstalled(facts)],
)

/** For runbooks that change a cluster which has moved. */
export const clusterWhole: Gate = preflightGate(
  'cluster-whole',
  'The cluster is healthy',
  'Otherwise the change is blamed for what was broken before.',
  ['etcd', 'kube'],
  (facts) => [...clusterHealthy(facts), ...datastoreReady(facts)],
)

export const nobodyInterferes: Gate = preflightGate(
  'nobody-interferes',
  'Nothing else changes the cluster meanwhile',
  'An upgrade or a GitOps tool in the middle of the run would undo or break it.',
  ['upkeep', 'host', 'kube', 'obstacles'],
  (facts) => [...noAutomaticUpgrades(facts), ...filesLeftAlone(facts), ...gitopsPaused(facts)],
)

/**
 * The phase "Checks" of a move to Cilium, in the order in which the checks are shown.
 * @param besideFlannel Cilium is installed while flannel runs
 */
export function preflightChecks(inventory: Inventory, { besideFlannel }: { besideFlannel: boolean }): Gate[] {
  const { install, podCidr } = inventory.cilium
  return [
    inventoryAgrees(inventory, 'A node left out would keep flannel.'),
    gate(
      'cluster-whole',
      'The cluster is healthy',
      'Otherwise the move is blamed for what was broken before.',
      ['etcd', 'kube', 'unit'],
      (facts) => [...k3sRunning(facts), ...clusterHealthy(facts), ...datastoreReady(facts)],
    ),
    gate(
      'k3s-as-expected',
      'K3s is set up as this runbook expects',
      'The run edits the file that wins for each flag.',
      ['unit', 'k3s', 'etcd', 'kube', 'network'],
      (facts) => [
        ...oneDatastore(facts),
        ...dataDirDefault(facts),
        ...containersSurviveStop(facts),
        ...flagsSupported(facts, inventory.k3s.harmlessFlags),
        ...flagsEditable(facts, () => withoutFlannel),
        ...k3sInPath(facts),
        ...flannelOverVxlan(facts),
        ...onlyIpv4(facts),
        ...kubeProxyMode(facts),
        ...serverFlagsAgree(facts),
        ...flagsInForce(facts),
        ...agentFlags(facts),
        ...containerdOwn(facts),
        ...egressSelector(facts),
        ...k3sVersion(facts),
      ],
    ),
    gate(
      'api-found',
      'Every node reaches the API and keeps its address',
      'Without the API no Cilium agent starts, and without an agent no pod.',
      ['k3s', 'kube', 'network', 'host', 'upkeep', ...apiPaths(inventory)],
      (facts) => [...localApi(facts, inventory), ...nodeIpSet(facts), ...virtualAddresses(facts)],
    ),
    gate(
      'rule-sets',
      'The rule sets are understood',
      'Rules that are not understood stay in force.',
      ['netfilter', 'k3s', 'kube', 'host'],
      (facts) => [
        ...rulesOfIptablesOnly(facts),
        ...oneIptablesBackend(facts),
        ...policiesEnforcedNow(facts),
        ...foreignRules(facts, podCidr),
      ],
    ),
    gate(
      'ranges-free',
      "Cilium's pod range and tunnel port are free, and packets fit",
      "The range can't be changed later, and a port that is in use fails silently.",
      ['network', 'k3s', 'host', 'kube'],
      (facts) => [
        ...rangesFree(facts, inventory, besideFlannel), // K17, C1, C4
        ...rangeLargeEnough(facts, inventory),
        ...localServices(facts),
        ...mtuFits(facts, inventory),
      ],
    ),
    gate(
      'installer-ready',
      'Cilium can be installed',
      'Better now than in the middle of the run.',
      ['kube', 'operator', 'k3s', 'host', 'images'],
      (facts) => [
        ...kubernetesTested(facts, inventory.cilium),
        ...knownFaults(facts, inventory.cilium),
        ...imagesUsable(facts, inventory.cilium),
        ...noOtherCilium(facts),
        ...installerReady(facts, install),
        ...agentsAdmitted(facts),
        ...valuesSafe(inventory),
        ...routedByTunnel(facts, 'agents would be brought back to the tunnel one by one'),
      ],
    ),
    gate(
      'hosts-fit',
      'Disks, clocks, names and programs',
      'Better now than in the middle of the run.',
      ['host', 'etcd'],
      (facts) => [
        ...clocksAgree(facts),
        ...diskSpaceFree(facts, inventory),
        ...namesResolve(facts),
        ...programsInstalled(facts, inventory.cilium),
      ],
    ),
    gate(
      'kernels-fit',
      'The kernels have what Cilium needs',
      'If an agent cannot load its programs, its node has no pods.',
      ['kernel', 'host', 'upkeep', 'network', 'kube'],
      (facts) => [
        ...kernelVersion(facts, inventory),
        ...kernelOptions(facts),
        ...kernelHasBtf(facts, inventory),
        ...bpfMounted(facts),
        ...cgroupV2(facts),
        ...rpFilter(facts),
        ...checksumOffload(facts),
      ],
    ),
    gate(
      'network-open',
      'The network between the nodes carries what Cilium sends',
      'If a firewall drops a port, Cilium seems broken.',
      ['paths', 'firewall', 'netfilter', 'host', 'network', 'k3s'],
      (facts) => [
        ...sameUplink(facts),
        ...tunnelStaysInTailscale(facts),
        ...portsOpen(facts),
        ...firewallOpen(facts, inventory),
        ...nodesAcceptPods(facts, podCidr),
      ],
    ),
    gate(
      'nobody-interferes',
      'Nothing else changes the cluster meanwhile',
      'An upgrade or a GitOps tool in the middle of the run would undo or break it.',
      ['upkeep', 'host', 'kube', 'obstacles'],
      (facts) => [
        ...networkdKeepsRoutes(facts),
        ...noAutomaticUpgrades(facts),
        ...filesLeftAlone(facts),
        ...gitopsPaused(facts),
      ],
    ),
    gate(
      'pods-can-move',
      'Pods can be recreated',
      'All pods of a node restart within seconds, in place.',
      ['obstacles', 'kube', 'host', 'cni', 'k3s', 'network'],
      (facts) => [
        ...noOtherPlugins(facts),
        ...cniFolderReady(facts, inventory),
        ...hostPorts(facts, inventory),
        ...podsStartAgain(facts),
        ...podsEndSoon(facts),
        ...budgetsAllow(facts),
        ...webhooksReachable(facts),
        ...volumesSafe(facts, inventory),
        ...dnsCaches(facts),
        ...oldRangeUnused(facts, inventory),
      ],
    ),
    gate(
      'policies-same',
      'Policies will mean what they mean today',
      'Cilium reads address ranges differently, and drops what kube-router refuses.',
      ['kube'],
      (facts) => [
        ...policiesSame(facts, inventory),
        ...hostNetworkPeers(facts),
        ...sctpGetsThrough(facts, inventory),
        ...pingUnderPolicies(facts),
      ],
    ),
  ]
}
