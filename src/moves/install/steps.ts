/** Cilium brought to the nodes stage by stage, and removed on rollback. */

import { ciliumRollback, formerCniAbsent } from '../../changes/cleanup/cilium.ts'
import { guardedAgents, guardedInstall } from '../../changes/release/guarded-steps.ts'
import { ciliumInstalled, isUninstalledByUndo } from '../../changes/release/installed.ts'
import { plannedChart } from '../../changes/release/installers.ts'
import { jobImagesOn } from '../../changes/release/job-image.ts'
import { changesValues } from '../../changes/release/values-set.ts'
import { hasCiliumPods, podsOnCilium } from '../../cluster/cilium/carried-pods.ts'
import { hasLastValues } from '../../cluster/cilium/standing.ts'
import { flannelRuns } from '../../cluster/flannel/flags.ts'
import { cniPortmap, cniSeeded } from '../../cluster/host/cni-files.ts'
import { clusterHealthy } from '../../cluster/k3s/cluster-health.ts'
import { imagesPresent } from '../../cluster/pods/images-present.ts'
import { whilePodsChange } from '../../cluster/pods/starting.ts'
import { valuesAfterMove } from '../../cluster/values/ordinary.ts'
import type { Values } from '../../cluster/values/paths.ts'
import { withMatchMode } from '../../cluster/values/range-matching.ts'
import { isHeldForWaves, restartingOneByOne } from '../../cluster/values/routing-values.ts'
import { safeguardKeys } from '../../cluster/values/safeguards.ts'
import {
  type CiliumStage,
  ciliumValues,
  type PoliciesMeanwhile,
  usesPortmap,
  valuesText,
} from '../../cluster/values/values.ts'
import { bind, CLUSTER, type Effect } from '../../engine/model.ts'
import { canaryText, hasCanary } from '../../inventory/roles.ts'
import type { Inventory } from '../../inventory/schema.ts'
import { isPlannedWithoutWaves } from '../../model/earlier-releases/waves.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { policiesHold } from '../../model/steps/announcements.ts'
import {
  nodeByNode,
  type PlanningContext,
  policies,
  rollbackOnly,
  type StepTable,
  withOptions,
  withTraits,
} from '../../model/steps/declare.ts'
import { type ChangeBody, minutes, onCluster, onEveryNode } from '../../model/steps/step.ts'
import type { Trace } from '../../model/steps/traits.ts'
import { holdingNewPods } from '../gentle-restart/new-pods.ts'
import { ciliumNodeConfig } from '../pod-restart/node-config.ts'
import { rangeChange } from '../preflight/old-range.ts'
import { imagesToPull } from '../stages/value-sets.ts'
import { installedInWaves } from '../waves/agents.ts'

function releaseWith({ cilium }: Inventory, values: Values) {
  const { version, chart, install, tunnelPort } = cilium
  return {
    version,
    chart: plannedChart(chart),
    install,
    tunnelPort,
    values: valuesText(values),
    safeguards: safeguardKeys(cilium, values),
  }
}

/** Cilium installed, or its values changed, for a stage of the move. */
const ciliumAt = (context: PlanningContext, stage: CiliumStage, policies: PoliciesMeanwhile = 'open') =>
  bind(ciliumInstalled, (facts: Facts) =>
    releaseWith(context.inventory, ciliumValues(withMatchMode(context), facts, stage, policies)),
  )

/** With the values that the move ends on. The chart would restart two agents at a time. */
const ciliumAtEnd = (context: PlanningContext) =>
  bind(ciliumInstalled, (facts: Facts) => {
    const values = valuesAfterMove({ ...context, inventory: withMatchMode(context), facts })
    const isPaced = values.updateStrategy !== undefined || context.inventory.nodes.length === 1
    const release = releaseWith(context.inventory, values)
    return isPaced ? release : { ...release, meanwhile: { values: restartingOneByOne(release.values) } }
  })

const installs = (...more: Effect[]): Pick<ChangeBody, 'effects' | 'undoEffects'> => ({
  effects: ['installs-cilium', 'writes-values', ...more],
  undoEffects: (change) => [isUninstalledByUndo(change) ? 'uninstalls-cilium' : 'restores-values'],
})

/** Agents restart one after the other. Each needs about ten seconds. */
const agentsInTurn = ({ nodes }: Inventory) => ({
  timeoutMs: minutes(15) + nodes.length * 20_000,
  takesMs: Math.max(60_000, nodes.length * 10_000),
})

const nodeConfig = (inventory: Inventory, { there }: { there: boolean }) => ({
  ...onCluster,
  operation: bind(ciliumNodeConfig, (facts: Facts) => ({ there, portmap: usesPortmap(facts, inventory) })),
  timeoutMs: minutes(2),
  when: flannelRuns,
})

const hasRelease: Trace = ({ facts: { kube } }) =>
  kube.cilium.chart !== null || kube.cilium.daemonSet !== null || kube.cilium.nodes.length > 0

/** A rollback that keeps Cilium restores the values first, and then restarts the agents. */
const isAlone: Trace = ({ facts }) => hasLastValues(facts) || isHeldForWaves(facts.kube.cilium.chart?.values ?? '')

export const installSteps = {
  images: withTraits({ undoneIn: 'rest', inLaterRun: 'images' }, (context) => ({
    ...onEveryNode,
    title: "Pull Cilium's images on every node",
    why: 'No image can be pulled while the pod network is down.',
    operation: bind(imagesPresent, (_facts, node) => [
      ...imagesToPull(context, 'move'),
      ...jobImagesOn(context.facts, context.inventory.cilium, node),
    ]),
    // Cilium's operator may run on any node until the release is removed.
    undoWhileDown: 'waits',
    risk: 'the images use disk space and bandwidth',
    timeoutMs: minutes(15),
    takesMs: 60_000,
    skippable: 'Cilium then pulls its images when it starts, which takes longer',
    when: flannelRuns,
  })),

  'cilium-way-back': rollbackOnly({
    title: 'remove what Cilium left on the nodes',
    why: "Cilium's interfaces, rules and files stay on the nodes after Cilium is uninstalled.",
    operation: ciliumRollback,
    remains: hasCiliumPods,
    undoWhileDown: 'goes-on',
    ...onEveryNode,
    timeoutMs: minutes(2),
    when: flannelRuns,
  }),

  /** `nodeByNode`: both networks carry pods for a while. */
  'cilium-beside': withOptions(
    { nodeByNode, policies },
    { undoneIn: 'release', trace: hasRelease },
    ({ inventory, nodeByNode, policies, ...context }) =>
      guardedInstall({
        ...onCluster,
        title: `Install Cilium beside flannel on ${canaryText(inventory)}, while all pods stay on flannel`,
        why: 'If Cilium cannot start, you find out now, while everything still runs on flannel.',
        operation: ciliumAt(
          { ...context, inventory },
          inventory.cilium.move.kind === 'in-place' ? 'trial' : nodeByNode ? 'node-by-node' : 'beside',
          policies,
        ),
        afterwards: (facts) => rangeChange(facts, inventory),
        ...installs('runs-beside-flannel'),
        // The release runs agents only on nodes with the label, so the others can be cleaned while it stays.
        undoWhileDown: 'waits',
        risk: 'a Cilium agent that crashes could cut its node off the network',
        timeoutMs: minutes(10),
        takesMs: 20_000,
        when: flannelRuns,
      }),
  ),

  'cni-seed': ({ inventory }) => ({
    ...onEveryNode,
    title: "Write Cilium's CNI configuration where containerd will look for it",
    why: 'Without that configuration, nodes come back NotReady, and no pod can start.',
    operation: bind(cniSeeded, (facts: Facts) => ({ portmap: usesPortmap(facts, inventory) })),
    undoWhileDown: 'goes-on',
    risk: 'none: K3s with flannel reads another directory',
    timeoutMs: minutes(2),
    when: flannelRuns,
  }),

  'cni-portmap': ({ inventory }) => ({
    ...onEveryNode,
    title: 'Copy the portmap plugin to where containerd will look for it',
    why: 'Pods with host ports cannot start without portmap, and Cilium does not install that plugin.',
    operation: bind(cniPortmap, (facts: Facts) => ({ needed: usesPortmap(facts, inventory) })),
    undoWhileDown: 'goes-on',
    risk: 'none: K3s with flannel reads another directory',
    timeoutMs: minutes(2),
    when: flannelRuns,
  }),

  /** When flannel is gone already: pods on different nodes wait for Cilium. */
  'cilium-carrying': ({ inventory, ...context }) =>
    guardedInstall({
      ...onCluster,
      title: `Install Cilium${hasCanary(inventory) ? ', first' : ''} on ${canaryText(inventory)}`,
      why: 'Nodes stay NotReady until they have a CNI.',
      operation: ciliumAt({ ...context, inventory }, 'carrying'),
      ...installs(),
      afterwards: (facts) => rangeChange(facts, inventory),
      risk: 'no pod can start before Cilium runs; a Cilium agent that crashes could cut its node off the network',
      timeoutMs: minutes(10),
      takesMs: 40_000,
      outage: {
        what: hasCanary(inventory) ? 'pods on different nodes' : 'every connection of pods',
        expectedMs: 180_000,
      },
      when: flannelRuns,
    }),

  /** When both networks ran side by side and every pod has moved. */
  'cilium-everywhere': withOptions({ policies }, ({ inventory, policies, ...context }) =>
    guardedAgents({
      ...onCluster,
      title: 'Let Cilium write its CNI configuration where containerd looks without flannel',
      why: 'Without that configuration, nodes come back NotReady, and no pod can start.',
      operation: ciliumAt({ ...context, inventory }, 'carrying', policies),
      ...changesValues(),
      risk: "Cilium's agents restart one after the other; pods stay connected meanwhile",
      ...agentsInTurn(inventory),
      when: flannelRuns,
    }),
  ),

  'node-config': ({ inventory }) => ({
    ...nodeConfig(inventory, { there: true }),
    title: 'Configure what Cilium does on a node that has moved to Cilium',
    why: 'A label moves a node to Cilium. The run labels one group of nodes (a wave) after the other.',
    undoWhileDown: 'goes-on',
    risk: 'none: no node has the label yet',
  }),

  'node-config-gone': ({ inventory }) => ({
    ...nodeConfig(inventory, { there: false }),
    title: "Remove the configuration that applied Cilium's settings to single nodes",
    why: 'All nodes are on Cilium now.',
    risk: 'none',
  }),

  /** Only if the inventory asks for it. */
  'policies-audited': (context) =>
    guardedAgents({
      ...onCluster,
      title: 'Log what NetworkPolicies would drop, and drop nothing yet',
      why: 'Look at the log before the next step, which cuts these connections off. With hubble: true in the inventory, run for each Cilium pod: kubectl -n kube-system exec POD -c cilium-agent -- hubble observe --verdict AUDIT',
      operation: ciliumAt(context, 'auditing'),
      ...changesValues(),
      risk: 'none for connections: nothing is dropped yet',
      ...agentsInTurn(context.inventory),
      // If they are enforced already, there is nothing to look at first.
      when: (facts) => context.inventory.cilium.auditPolicies && ciliumAtEnd(context).diff(facts, CLUSTER) !== null,
    }),

  'policies-on': withOptions({ policies }, (given) =>
    guardedAgents({
      ...onCluster,
      title: 'Enforce NetworkPolicies with Cilium',
      why: 'From here on a denied connection times out. With kube-router it was refused at once.',
      operation: ciliumAtEnd(given),
      ...changesValues(),
      risk: 'policies that name addresses of pods or nodes mean something else under Cilium',
      exposure: policiesHold,
      ...agentsInTurn(given.inventory),
    }),
  ),

  /** After a move in place, in which policies were enforced from the start. */
  'cilium-alone': withTraits({ undoneIn: 'trial-values', trace: isAlone }, (context) => {
    const step = {
      ...onCluster,
      title: 'Give Cilium its final values, without the settings that it needed beside flannel',
      why: 'The cluster then works like one that was installed with Cilium, also for nodes that join later.',
      operation: ciliumAtEnd(context),
      ...changesValues(),
      risk: "Cilium's agents restart, a few nodes at a time. Pods stay connected, and policies stay enforced",
    }
    const isInTurn = isPlannedWithoutWaves(context) || context.inventory.nodes.length === 1
    return holdingNewPods(
      isInTurn ? guardedAgents({ ...step, ...agentsInTurn(context.inventory) }) : installedInWaves(context, step),
      'agents',
    )
  }),

  /** Only after a move node by node, in which Cilium used K3s' own CNI directories. */
  'former-cni': {
    ...onEveryNode,
    title: "Remove Cilium's files from K3s' former CNI directories",
    why: "If K3s runs flannel again one day, it would find Cilium's files before its own.",
    operation: bind(formerCniAbsent, () => undefined),
    risk: 'none',
    timeoutMs: minutes(2),
  },

  /** The proof that the move is complete. */
  'pods-carried': ({ inventory: { cilium } }) => ({
    kind: 'gate',
    title: 'Every pod is on Cilium, every tunnel is up, the cluster is healthy',
    why: "The run checks each pod's sandbox, address and Cilium endpoint.",
    reads: ['kube', 'sandboxes', 'network', 'etcd', 'handover'],
    check: (facts) => [
      ...whilePodsChange(facts, podsOnCilium(facts, cilium.move, cilium.tunnelPort)),
      ...clusterHealthy(facts),
    ],
    timeoutMs: minutes(5),
  }),
} satisfies StepTable
