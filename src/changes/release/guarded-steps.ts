import { admittedNodes } from '../../cluster/cilium/health.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { ChangeBody } from '../../model/steps/step.ts'
import { type AgentInUndo, guarded } from '../guard/guarded.ts'
import { isUninstalledByUndo } from './installed.ts'

// Stopping or updating an agent has cut nodes off too (cilium#30609, #24563).

/** For every step that starts Cilium's agents: in the field report, a first try cut two of three servers off the network. */
export const guardedAgents = <Step extends ChangeBody>(
  step: Step,
  // Undo needs the agent unless it uninstalls Cilium.
  agentInUndo: (change: unknown) => AgentInUndo = (change) => (isUninstalledByUndo(change) ? 'taken-away' : 'needed'),
  only?: (facts: Facts) => readonly string[],
): Step =>
  guarded(step, {
    scope: () => ({ agent: true, tables: [] }),
    does: "checks whether it is cut off. If it is cut off, a timer on the node stops Cilium's agent and keeps it stopped, removes what Cilium added, and restores the node's interfaces, addresses, routes and rules",
    agentInUndo,
    only,
  })

/** For the installation, which starts agents only on the nodes that admit Cilium. If none is known to, all are guarded. */
export const guardedInstall = <Step extends ChangeBody>(step: Step): Step =>
  guardedAgents(step, undefined, (facts) => {
    const admitted = admittedNodes(facts)
    return admitted.length > 0 ? admitted : Object.keys(facts.nodes)
  })
