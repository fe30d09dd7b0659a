/**
 * Cilium comes to the canary first, then to the rest, and to the lifeboat last: the server that answers to the end can still
 * help the others.
 */
import { bind } from '../../engine/model.ts'
import { canaryText, hasCanary, lifeboatText } from '../../inventory/roles.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../facts/facts.ts'
import { flannelRuns } from '../flannel/flags.ts'
import { clusterHealthy } from '../k3s/cluster-health.ts'
import { all, type Change, type Gate, minutes } from '../steps/step.ts'
import { ciliumAdmitted, nodeLabelsAbsent } from './admission.ts'
import { agentsHealthy } from './agent-checks.ts'
import { guardedAgents } from './guarded-steps.ts'
import { admittedLabel, onCiliumLabel } from './labels.ts'
import { noPodOnCilium } from './pod-checks.ts'

const admit = (way: Pick<Change, 'id' | 'title' | 'why' | 'targets' | 'risk'>): Change => ({
  kind: 'change',
  ...way,
  operation: bind(ciliumAdmitted, () => undefined),
  order: 'parallel',
  timeoutMs: minutes(10),
  takesMs: 10_000,
  when: flannelRuns,
})

export const admitCanary = (inventory: Inventory): Change =>
  admit({
    id: 'canary',
    title: `Allow Cilium on ${canaryText(inventory)}${hasCanary(inventory) ? ' only' : ''}`,
    why: hasCanary(inventory)
      ? 'If something goes wrong, it goes wrong on one node.'
      : 'Until the move ends, Cilium runs only on nodes with this label.',
    targets: () => [inventory.canary],
    risk: 'none: nothing is installed yet',
  })

const restOf = ({ canary, lifeboat }: Inventory, facts: Facts) =>
  all(facts).filter((name) => name !== canary && name !== lifeboat)

export const admitRest = (inventory: Inventory): Change =>
  guardedAgents(
    admit({
      id: 'cilium-on-the-rest',
      title: `Start Cilium on the other nodes, but not on ${lifeboatText(inventory)}`,
      why: `Cilium is healthy on ${inventory.canary}.`,
      targets: (facts) => restOf(inventory, facts),
      risk: 'an agent that crashes could cut its node off',
    }),
    () => 'taken-away',
  )

export const admitLifeboat = (inventory: Inventory): Change =>
  guardedAgents(
    admit({
      id: 'cilium-on-the-lifeboat',
      title: `Start Cilium on ${lifeboatText(inventory)}`,
      why: 'Cilium is healthy on all other nodes.',
      targets: () => (hasCanary(inventory) ? [inventory.lifeboat] : []),
      risk: 'an agent that crashes could cut its node off',
    }),
    () => 'taken-away',
  )

const healthy = (id: string, title: string, check: Gate['check']): Gate => ({
  kind: 'gate',
  id,
  title,
  why: 'The run goes on only then.',
  reads: ['kube', 'network', 'etcd', 'sandboxes'],
  check,
  timeoutMs: minutes(5),
  when: flannelRuns,
})

/** Without nodes between the first and the last, it would repeat the gate before it. */
const restHealthy = (inventory: Inventory, title: string, check: Gate['check']): Gate => ({
  ...healthy('rest-healthy', title, check),
  when: (facts) => flannelRuns(facts) && restOf(inventory, facts).length > 0,
})

const agents = ({ cilium }: Inventory, facts: Facts) => agentsHealthy(facts, cilium.tunnelPort)

/** Flannel carries the pods meanwhile, so nothing may change for them. */
const besideFlannel =
  (inventory: Inventory): Gate['check'] =>
  (facts) => [...agents(inventory, facts), ...noPodOnCilium(facts, inventory.cilium.podCidr), ...clusterHealthy(facts)]

/** Cilium on all other nodes while flannel carries the pods, with a proof after each part. */
export const admitOthersBesideFlannel = (inventory: Inventory): (Change | Gate)[] => {
  const { lifeboat } = inventory
  const check = besideFlannel(inventory)
  return [
    {
      ...healthy('canary-healthy', `Cilium is healthy on ${canaryText(inventory)} and has no pod`, check),
      when: (facts) => flannelRuns(facts) && hasCanary(inventory),
    },
    admitRest(inventory),
    restHealthy(inventory, `Cilium is healthy on all nodes except ${lifeboat} and has no pod`, check),
    admitLifeboat(inventory),
    healthy('cilium-carries-nothing', 'Cilium is healthy on every node and has no pod', check),
  ]
}

/** Cilium on all other nodes when flannel is gone. */
export const admitOthers = (inventory: Inventory): (Change | Gate)[] => {
  const { lifeboat } = inventory
  const check: Gate['check'] = (facts) => agents(inventory, facts)
  return [
    healthy('canary-healthy', `Cilium is healthy on ${canaryText(inventory)}`, check),
    admitRest(inventory),
    restHealthy(inventory, `Cilium is healthy on all nodes except ${lifeboat}`, check),
    admitLifeboat(inventory),
  ]
}

export const endAdmission: Change = {
  kind: 'change',
  id: 'admission-ends',
  title: 'Remove the labels that allowed Cilium on some nodes only',
  why: 'It runs on every node now, also on nodes that join later.',
  operation: bind(nodeLabelsAbsent, () => ({ ...admittedLabel, ...onCiliumLabel })),
  targets: all,
  order: 'parallel',
  risk: 'none',
  timeoutMs: minutes(2),
}
