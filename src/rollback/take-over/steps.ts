import { bind } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { type PlanningContext, type StepTable, withTraits } from '../../model/steps/declare.ts'
import { minutes, onEveryNode } from '../../model/steps/step.ts'
import { kubeRouterWorks } from '../../moves/in-place/kube-router-works.ts'
import { imagesToPull } from '../../moves/stages/value-sets.ts'
import { moveStartToKeep } from './move-start.ts'
import { type Origin, originGone, originKept, originOf, withMoveStart } from './origin.ts'

const planned = (context: PlanningContext) => (_facts: Facts, name: string) => {
  const node = context.facts.nodes[name]
  if (!node) return null
  const origin = {
    ...originOf(node, imagesToPull(context, 'move')),
    hadKubeRouter: kubeRouterWorks(context.facts, name),
  }
  // A server can read Cilium's values from the API anyway. An agent can't, and its word must not decide for the cluster.
  return node.unit.role === 'server' ? withMoveStart(origin, moveStartToKeep(context, node)) : origin
}

function othersFor(context: PlanningContext) {
  const { facts } = context
  return (target: string): Record<string, Origin> => {
    const names = facts.nodes[target]?.unit.role === 'server' ? Object.keys(facts.nodes) : []
    const origins = names.flatMap((name) => {
      const origin = name === target ? null : planned(context)(facts, name)
      return origin ? [[name, origin] as const] : []
    })
    return Object.fromEntries(origins)
  }
}

export const originSteps = {
  'origin-kept': withTraits({ trace: (seen, node) => seen.keepingOrigin.includes(node) }, (context) => ({
    ...onEveryNode,
    title: 'Save on each node the former state that a rollback needs',
    why: 'With that state, any machine that reaches the nodes can finish the move or roll it back.',
    operation: bind(originKept, planned(context)),
    undoWhileDown: 'goes-on',
    risk: 'none',
    timeoutMs: minutes(2),
  })),

  'origin-gone': withTraits({ undoneIn: 'trial-marks' }, (context) => ({
    ...onEveryNode,
    title: 'Remove the saved former state from the nodes',
    why: "The move is over. From here on, a rollback needs the run's folder.",
    operation: bind(originGone(othersFor(context)), planned(context)),
    risk: 'none',
    timeoutMs: minutes(2),
  })),
} satisfies StepTable
