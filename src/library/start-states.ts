/** Keeps a runbook from planning a change in a state of the cluster that it was not made for. */
import { type ClusterState, standingFamilies, standingOf } from '../cluster/cilium/standing.ts'
import { startsHere } from '../cluster/cilium/standing-checks.ts'
import { isBlocking, type Runbook } from '../engine/model.ts'
import type { Facts } from '../model/facts/facts.ts'
import { preflightGate } from '../model/steps/step.ts'
import type { World } from '../model/steps/world.ts'
import { isAsking } from './answers.ts'

/** Only here may a runbook for another state find that nothing is left to do. */
const settled: readonly ClusterState[] = ['flannel', 'cilium']
/** These have many causes, and the runbook's own checks can tell which one it is. */
const unclear: readonly ClusterState[] = ['both', 'neither', 'unknown']

export function startingFrom<One extends Runbook<Facts, World, unknown>>(
  runbook: One,
  states: readonly ClusterState[],
): One {
  const gate = preflightGate({
    title: 'The runbook fits the state of the cluster',
    why: 'A runbook that starts from a state that it was not written for could take the cluster down.',
    reads: standingFamilies,
    check: (facts) => [startsHere(facts, runbook.name, states)],
  })
  const finished: One['finished'] = (facts, options) =>
    [...states, ...settled].includes(standingOf(facts).state) && runbook.finished(facts, options)
  const phases: One['phases'] = (options, facts) => {
    const { state } = standingOf(facts)
    if (states.includes(state)) return runbook.phases(options, facts)
    const own = (unclear.includes(state) ? runbook.phases(options, facts) : [])
      .flatMap(({ steps }) => steps.filter((step) => step.kind === 'gate'))
      // A person's own check can't be asked before its answers are read.
      .filter((step) => step.preflight && !isAsking(step) && step.when?.(facts) !== false)
    const isExplained = own.some((step) => step.check(facts, {}, {}).some(isBlocking))
    return [{ id: 'checks', title: 'Checks', steps: isExplained ? own : [{ ...gate, id: 'cluster-state' }] }]
  }
  return { ...runbook, finished, phases }
}
