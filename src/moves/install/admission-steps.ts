import { ciliumAdmitted, nodeLabelsAbsent } from '../../changes/release/admission.ts'
import { guardedAgents } from '../../changes/release/guarded-steps.ts'
import { agentsHealthy } from '../../cluster/cilium/agent-checks.ts'
import { noPodOnCilium } from '../../cluster/cilium/carried-pods.ts'
import { admittedLabel, hasLabels, labelsOf, onCiliumLabel } from '../../cluster/cilium/labels.ts'
import { keeperGone } from '../../cluster/cilium/traces.ts'
import { flannelRuns } from '../../cluster/flannel/flags.ts'
import { clusterHealthy } from '../../cluster/k3s/cluster-health.ts'
import { whilePodsChange } from '../../cluster/pods/starting.ts'
import { bind } from '../../engine/model.ts'
import { canaryText, hasCanary, lifeboatText } from '../../inventory/roles.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { besideFlannel, type StepTable, withOptions, withTraits } from '../../model/steps/declare.ts'
import { all, type Change, type ChangeBody, type GateBody, minutes, onEveryNode } from '../../model/steps/step.ts'
import type { Trace } from '../../model/steps/traits.ts'

const hasLabel: Trace = ({ facts }, target) => hasLabels(labelsOf(facts, target), admittedLabel)
const trace: Trace = (...given) => hasLabel(...given) || keeperGone(...given)

const admit = (step: Pick<Change, 'title' | 'why' | 'targets' | 'risk'>): ChangeBody => ({
  kind: 'change',
  ...step,
  operation: bind(ciliumAdmitted, () => undefined),
  undoWhileDown: 'goes-on',
  order: 'parallel',
  timeoutMs: minutes(10),
  takesMs: 10_000,
  when: flannelRuns,
})

/** Once Cilium is installed, the label starts an agent. */
function start(step: Pick<Change, 'title' | 'why' | 'targets'>): ChangeBody {
  const risk = 'a Cilium agent that crashes could cut its node off the network'
  return guardedAgents(admit({ ...step, risk }), () => 'taken-away')
}

const restOf = ({ canary, lifeboat }: Inventory, facts: Facts) =>
  all(facts).filter((name) => name !== canary && name !== lifeboat)

/** Beside flannel, which carries the pods, nothing may change for them. */
const healthy = (
  where: string,
  { inventory: { cilium }, besideFlannel }: { inventory: Inventory; besideFlannel: boolean },
): GateBody => ({
  kind: 'gate',
  title: `Cilium is healthy on ${where}${besideFlannel ? ' and serves no pod yet' : ''}`,
  why: 'Cilium must be healthy here before the next step.',
  reads: ['kube', 'network', 'etcd', 'sandboxes'],
  check: (facts) => [
    ...whilePodsChange(facts, agentsHealthy(facts, cilium.tunnelPort)),
    ...(besideFlannel ? [...noPodOnCilium(facts, cilium.move), ...clusterHealthy(facts)] : []),
  ],
  timeoutMs: minutes(5),
  when: flannelRuns,
})

export const admissionSteps = {
  /** In doubt, it would wait for an agent that a guard has stopped. The next step lets that start. */
  canary: withTraits({ trace, inTakeOver: 'done' }, ({ inventory }) =>
    admit({
      title: `Allow Cilium on ${canaryText(inventory)}${hasCanary(inventory) ? ' only' : ''}`,
      why: hasCanary(inventory)
        ? 'If Cilium causes a problem, only one node is affected.'
        : 'Until the move ends, Cilium runs only on nodes with this label.',
      targets: () => [inventory.canary],
      risk: 'none: nothing is installed yet',
    }),
  ),

  'canary-healthy': withOptions({ besideFlannel }, (given) => ({
    ...healthy(canaryText(given.inventory), given),
    // With one node it would repeat cilium-carries-nothing.
    when: (facts) => flannelRuns(facts) && (hasCanary(given.inventory) || !given.besideFlannel),
  })),

  'cilium-on-the-rest': withTraits({ trace }, ({ inventory }) =>
    start({
      title: `Start Cilium on the other nodes, but not on ${lifeboatText(inventory)}`,
      why: `Cilium is healthy on ${inventory.canary}.`,
      targets: (facts) => restOf(inventory, facts),
    }),
  ),

  'rest-healthy': withOptions({ besideFlannel }, (given) => ({
    ...healthy(`all nodes except ${given.inventory.lifeboat}`, given),
    // Without nodes between the first and the last, it would repeat canary-healthy.
    when: (facts) => flannelRuns(facts) && restOf(given.inventory, facts).length > 0,
  })),

  'cilium-on-the-lifeboat': withTraits({ trace }, ({ inventory }) =>
    start({
      title: `Start Cilium on ${lifeboatText(inventory)}`,
      why: 'Cilium is healthy on all other nodes.',
      targets: () => (hasCanary(inventory) ? [inventory.lifeboat] : []),
    }),
  ),

  'cilium-carries-nothing': ({ inventory }) => healthy('every node', { inventory, besideFlannel: true }),

  'admission-ends': {
    ...onEveryNode,
    title: 'Remove the labels that allowed Cilium on some nodes only',
    why: 'Cilium runs on every node now, also on nodes that join later.',
    operation: bind(nodeLabelsAbsent, () => ({ ...admittedLabel, ...onCiliumLabel })),
    undoneIn: 'trial-marks',
    undoNeeds: 'api',
    trace: (...given) => keeperGone(...given) && !hasLabel(...given),
    risk: 'none',
    timeoutMs: minutes(2),
  },
} satisfies StepTable
