import { z } from 'zod'
import { podsBehind } from '../../access/kube/services.ts'
import { flannelRuns } from '../../cluster/flannel/flags.ts'
import { kubeProxyRuns } from '../../cluster/k3s/service-flags.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { nodeByNode, type PlanningContext, type StepTable, withOptions } from '../../model/steps/declare.ts'
import { about, firstFew, namesOf } from '../../model/steps/finding.ts'
import { preflightGate } from '../../model/steps/step.ts'
import { stagesOf } from '../stages/stages.ts'
import type { Purpose } from './facts.ts'

/** `ifRefused`: what follows. Without it, the run needs the write. */
const meanings: Record<Purpose, { what: string; ifRefused?: string }> = {
  chart: { what: "write Cilium's chart and values to" },
  label: { what: "set the label for Cilium's agents on" },
  decision: { what: 'record which network the pods use in' },
  cordon: { what: 'cordon' },
  policy: { what: 'correct' },
  suspend: { what: 'suspend' },
  taint: {
    what: 'taint a node, such as',
    ifRefused:
      'A node that joins in the trial (before flannel is removed) then gets pods, and policies on the other nodes refuse these pods',
  },
  service: {
    what: 'set publishNotReadyAddresses on',
    ifRefused: "Clients may then be refused for some seconds when K3s restarts on the node of a Service's pods",
  },
}

const exempt = 'let that admission policy or webhook allow the user system:admin during the run'

/** The Services that a restart of K3s surely interrupts. A write that got no answer may pass later. */
function interrupted({ kube, writes = [] }: Facts): string[] {
  const denied = writes.filter(({ refusal }) => /denied|forbidden/i.test(refusal ?? '')).map(({ object }) => object)
  return kube.services
    .filter((one) => denied.includes(`Service ${namespacedName(one)}`))
    .filter((one) => podsBehind(kube.pods, one).every(({ probed, ready }) => probed || !ready))
    .map(namespacedName)
}

/** For the commit. Policies and Services may have changed in the trial. */
export const servicesStillKept = (facts: Facts): Finding[] =>
  writesAllowed(
    facts,
    (purpose) => purpose === 'service',
    () => true,
  ).filter(({ accept }) => accept !== undefined)

function writesAllowed(facts: Facts, counts: (purpose: Purpose) => boolean, restarts: () => boolean): Finding[] {
  const { kube, writes = [] } = facts
  const here = about('writes-allowed', 'the API accepts the writes of the run')
  if (!kube.reachable) return [here.unknown('the API does not answer, so no write was tried')]
  const tried = writes.filter(({ purpose }) => counts(purpose))
  const refused = tried.filter(({ refusal }) => refusal !== null)
  if (refused.length === 0) return [here.fine(`${tried.length} dry runs passed`)]
  return [...Map.groupBy(refused, ({ purpose }) => purpose)].map(([purpose, own]) => {
    const { what, ifRefused } = meanings[purpose]
    const objects = firstFew(own.map(({ object }) => object))
    const detail = `the API does not let migrate ${what} ${objects} (${own[0]?.refusal})`
    const cut = purpose === 'service' && restarts() ? interrupted(facts) : []
    if (cut.length > 0)
      return here.harms(
        namesOf('service-interrupted', cut),
        `${detail}. When K3s restarts on the node of their pods, these Services refuse all clients for some seconds: ${firstFew(cut)}`,
        exempt,
      )
    return ifRefused === undefined ? here.blocks(detail, exempt) : here.warns(`${detail}. ${ifRefused}`, exempt)
  })
}

/** Whether a run that begins with these facts makes such a write. The fact has those of all runbooks. */
function isMade(purpose: Purpose, { facts, inventory: { cilium } }: PlanningContext, isNodeByNode: boolean): boolean {
  if (purpose === 'cordon') return isNodeByNode
  const hasStages = !flannelRuns(facts) || cilium.wanted !== undefined
  const isInPlace = cilium.move.kind === 'in-place'
  if (purpose === 'suspend') return hasStages || !isInPlace
  // The other moves stop K3s everywhere at once.
  return purpose !== 'service' || hasStages || isInPlace || isNodeByNode
}

/** Whether the move or a stage restarts K3s while the pods go on serving. */
function restartsUnderPods(context: PlanningContext): boolean {
  const { facts, inventory } = context
  if (flannelRuns(facts) && inventory.cilium.move.kind === 'in-place') return true
  const stages = inventory.cilium.wanted === undefined ? [] : stagesOf(context)
  return kubeProxyRuns(facts) && stages.some(({ id }) => id === 'services')
}

const restartsK3s = z
  .boolean()
  .default(false)
  .describe('Set `true` if the runbook restarts K3s outside a move or a stage, while the pods keep running.')

export const writeChecks = {
  /** `nodeByNode`: the move cordons nodes, and restarts K3s on one after the other. */
  'writes-allowed': withOptions({ nodeByNode, restartsK3s }, (given) => ({
    ...preflightGate({
      title: 'The API accepts the writes of the run',
      why: 'An admission policy or a webhook would otherwise stop the run half-way. Each write is tried as a dry run.',
      reads: ['kube', 'writes'],
      check: (facts) =>
        writesAllowed(
          facts,
          (purpose) => isMade(purpose, given, given.nodeByNode),
          () => given.restartsK3s || given.nodeByNode || restartsUnderPods(given),
        ),
    }),
    // Facts of an earlier release lack them.
    when: (facts) => facts.writes !== undefined,
  })),
} satisfies StepTable
