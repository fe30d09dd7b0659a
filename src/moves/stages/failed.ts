/** How a run goes on if the user's values make a stage fail. A run never changes its plan, so corrected values need a new one. */

import { nullIfFailed } from '../../base/errors.ts'
import { isEnvoy, isOperator } from '../../changes/release/start-watch.ts'
import { ciliumValuesSet } from '../../changes/release/values-set.ts'
import { k3sProblem } from '../../cluster/k3s/cluster-health.ts'
import { changesRead } from '../../cluster/values/ignored-keys.ts'
import type { AboutFailure } from '../../engine/failure-model.ts'
import type { Plan } from '../../engine/model.ts'
import { rollbackTowards } from '../../engine/next-commands.ts'
import { isInForce, notUndone, type RunState } from '../../engine/state.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { PlanningContext } from '../../model/steps/declare.ts'
import { firstFew } from '../../model/steps/finding.ts'
import type { World } from '../../model/steps/world.ts'
import { operatorRestarted } from './agents.ts'
import { stagesOf } from './stages.ts'

/** The targets that a step has changed, or may have. */
const changedBy = ({ steps }: RunState, stepId: string): string[] =>
  [...(steps.get(stepId)?.tasks.values() ?? [])]
    .filter((task) => notUndone(task).length > 0)
    .map(({ target }) => target)

/** The stage at whose end an unfinished run stands, with no change of a later one in force. undefined: it stands elsewhere. */
export function stageAtRest(plan: Plan, state: RunState): string | undefined {
  if (!state.next.includes('resume') || state.direction !== 'forward') return undefined
  const steps = plan.steps.filter(({ stage }) => stage !== undefined)
  const at = steps.findLastIndex(({ stepId, phaseId }) => stepId === phaseId && state.checkpoints.includes(stepId))
  return steps.slice(at + 1).some(({ stepId }) => changedBy(state, stepId).length > 0) ? undefined : steps[at]?.stepId
}

/** The steps of a stage's trial: they restart the operator, restart the first wave, and check that wave. */
type Trial = Record<'operator' | 'agents' | 'check', string | undefined>

/**
 * Whether the values may be to blame for the failure of a step of the stage's trial, and a rollback can work. A lost connection
 * needs only a resume, and a sick K3s needs a person.
 */
function isOfValues(stepId: string, trial: Trial, restarted: string[], { notes }: RunState, facts: Facts): boolean {
  if (k3sProblem(facts) !== null) return false
  const { pods, cilium } = facts.kube
  if (stepId === trial.operator) return !pods.some((pod) => isOperator(pod) && pod.ready && !pod.terminating)
  if (stepId === trial.check) return true
  const wasCutOff = notes.some((note) => note.stepId === stepId && note.key.startsWith('guard '))
  const isDown = (node: string) =>
    !cilium.agents.some((agent) => agent.node === node && agent.ready) ||
    pods.some((pod) => isEnvoy(pod) && pod.node === node && !pod.ready)
  return wasCutOff || restarted.some(isDown)
}

function canaryWords(id: string, to: string | null, restarted: string[], others: string[]) {
  const who = restarted.length === 0 ? "Cilium's operator" : firstFew(restarted)
  const isOne = restarted.length <= 1
  const [its, gets, has] = isOne ? ['its', 'gets', 'It has'] : ['their', 'get', 'They have']
  const otherwise = to === null ? 'run it again' : 'run: migrate resume'
  return {
    cause: `the values of the stage ${id} have failed on ${who}`,
    question: `Give ${who} ${its} former values back?`,
    announcement: `the stage ${id} has failed, so ${who} ${gets} ${its} former values back`,
    undone: `${others.length > 0 ? 'Only ' : ''}${who} got these values. ${has} the former ones again`,
    next: `Correct your values, and run: migrate run. If the cause is in the cluster, repair it, and ${otherwise}`,
  }
}

const mostKeys = 20

/** null: the step belongs to no stage that has changed Cilium's values. */
export function aboutFailedStage(
  context: PlanningContext & { begun: Plan },
  look: World['look'],
  state: RunState,
  stepId: string,
): AboutFailure | null {
  const { begun: plan, inventory } = context
  const step = plan.steps.find((one) => one.stepId === stepId)
  if (step?.stage === undefined) return null
  const stages = stagesOf(context)
  const { sharesWith = step.phaseId, takesOver } = stages.find((one) => one.id === step.phaseId) ?? {}
  const id = takesOver ? step.phaseId : sharesWith
  const at = stages.findIndex((one) => one.id === id)
  const stage = stages[at]
  const own = plan.steps.filter(({ phaseId }) => phaseId === id)
  const doing = (name: string) => own.flatMap(({ operation, stepId }) => (operation === name ? stepId : []))
  if (stage === undefined || !doing(ciliumValuesSet.name).some((one) => isInForce(state, one))) return null

  const [[operator], waves] = [doing(operatorRestarted.name), doing('stage.agent-restarted')]
  const check = own.slice(own.findIndex((one) => one.stepId === waves[0])).find(({ kind }) => kind === 'gate')
  const trial = { operator, agents: waves[0], check: check?.stepId }
  const restarted = waves.flatMap((one) => changedBy(state, one))
  const others = inventory.nodes.map(({ name }) => name).filter((name) => !restarted.includes(name))
  const to = stages[at - 1]?.id ?? null
  return {
    change: `The stage ${id} changes these Helm values: ${firstFew(changesRead(context, stage.before, stage.values), mostKeys)}`,
    inForce:
      restarted.length === 0
        ? 'It has restarted no Cilium agent'
        : `It has restarted Cilium's agent on ${others.length === 0 ? 'every node' : `${firstFew(restarted)}, and not on ${firstFew(others)}`}`,
    instead: `If your values are the cause, undo this stage: ${rollbackTowards(to)}. Then correct them, and run: migrate run`,
    async failedCanary() {
      if (!Object.values(trial).includes(stepId)) return null
      const facts = await look(['kube', 'etcd', 'unit']).catch(nullIfFailed)
      if (!facts || !isOfValues(stepId, trial, restarted, state, facts)) return null
      return { to, checkId: trial.check ?? '', ...canaryWords(id, to, restarted, others) }
    },
  }
}
