import { flannelRuns } from '../../cluster/flannel/flags.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { nodeByNode, type PlanningContext, type StepTable, withOptions } from '../../model/steps/declare.ts'
import { about, firstFew } from '../../model/steps/finding.ts'
import { preflightGate } from '../../model/steps/step.ts'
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

function writesAllowed({ kube, writes = [] }: Facts, counts: (purpose: Purpose) => boolean): Finding[] {
  const here = about('writes-allowed', 'the API accepts the writes of the run')
  if (!kube.reachable) return [here.unknown('the API does not answer, so no write was tried')]
  const tried = writes.filter(({ purpose }) => counts(purpose))
  const refused = tried.filter(({ refusal }) => refusal !== null)
  if (refused.length === 0) return [here.fine(`${tried.length} dry runs passed`)]
  return [...Map.groupBy(refused, ({ purpose }) => purpose)].map(([purpose, own]) => {
    const { what, ifRefused } = meanings[purpose]
    const objects = firstFew(own.map(({ object }) => object))
    const detail = `the API does not let migrate ${what} ${objects} (${own[0]?.refusal})`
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

export const writeChecks = {
  /** `nodeByNode`: the move cordons nodes, and restarts K3s on one after the other. */
  'writes-allowed': withOptions({ nodeByNode }, (given) => ({
    ...preflightGate({
      title: 'The API accepts the writes of the run',
      why: 'An admission policy or a webhook would otherwise stop the run half-way. Each write is tried as a dry run.',
      reads: ['kube', 'writes'],
      check: (facts) => writesAllowed(facts, (purpose) => isMade(purpose, given, given.nodeByNode)),
    }),
    // Facts of an earlier release lack them.
    when: (facts) => facts.writes !== undefined,
  })),
} satisfies StepTable
