/**
 * Nodes that have joined since a plan was made. The API is enough to give them Cilium's values: ../waves/roll-out.ts. But K3s takes
 * its flags from a server when it starts, and a restart of K3s needs SSH. Pure.
 */
import type { Plan, PlannedStep } from '../../engine/model.ts'
import { isInForce, type RunState } from '../../engine/state.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'

export const joinedNodes = ({ nodes }: { nodes: readonly { name: string }[] }, kube: Facts['kube']): string[] =>
  kube.nodes.map(({ name }) => name).filter((name) => !nodes.some((node) => node.name === name))

/** A rollback can restart K3s on these. A server has flags of its own, which a restart would not change. */
export const addedAgents = ({ added = [] }: Inventory): string[] =>
  added.flatMap(({ name, role }) => (role === 'agent' ? name : []))

export const withoutKubeProxyText = (node: string): string =>
  `${node} has joined the cluster. If it did so without kube-proxy, nothing serves Services there until you restart K3s on it: systemctl restart 'k3s*'`

const changesK3s = ({ operation = '', tasks }: PlannedStep): boolean =>
  ['k3s.flags', 'k3s.stopped'].includes(operation) && tasks.length > 0

/** The change of K3s that the run must not begin without a node that has joined: this step, or one of the stage that begins with it. */
export function changeOfK3sAhead({ steps }: Plan, state: RunState, stepId: string): PlannedStep | null {
  const now = steps.find((step) => step.stepId === stepId)
  if (now === undefined) return null
  const isBegun = ({ stepId }: PlannedStep) => isInForce(state, stepId)
  const stage = now.stage ? steps.filter(({ phaseId }) => phaseId === now.phaseId) : []
  const ofK3s = (stage.length > 0 && !stage.some(isBegun) ? stage : [now]).find(changesK3s)
  // To stop while K3s is down would make the outage longer.
  const isInOutage = now.stage === undefined && steps.some((step) => step.operation === 'k3s.stopped' && isBegun(step))
  return ofK3s && !isBegun(ofK3s) && !isInOutage ? ofK3s : null
}
