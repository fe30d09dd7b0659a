/**
 * Gives the cluster the Cilium that the user's values file describes. It moves the cluster from flannel, unless Cilium runs already.
 * Then it applies the values in stages. Each stage ends with a full verify, in a step that has the stage's id. The user can stop
 * at that step, or roll back to it.
 */
import { defineRunbook, type Phase, phase } from '../src/library/authoring.ts'
import { builtin, isDone, type Stage, stagesOf } from '../src/library/steps.ts'
import { staged } from './k3s-flannel-to-cilium.ts'
import { inPlace } from './k3s-flannel-to-cilium-in-place.ts'
import { backupsAndProbes, evidenceBefore, isMoved, quiet, quietBeforeRestart } from './shared.ts'
import { stagePhase } from './stages.ts'

const begin: Phase[] = [evidenceBefore, phase('safety', 'Safety', [backupsAndProbes, builtin['stage-images']()])]

const validate = phase('validate', 'Validate', [
  builtin.unquiet(),
  builtin.measured(),
  builtin['evidence-after'](),
  builtin['start-released'](),
  builtin['flows-unwatched'](),
])

const withMoveInPlace = (move: Stage, later: Stage[]): Phase[] => [
  ...begin,
  ...inPlace,
  stagePhase(move),
  phase('moved', 'End of the move', [builtin['origin-gone']()]),
  ...(later.length > 0 ? [quiet] : []), // suspend CronJobs, and Flux, which would undo the values
  ...later.map(stagePhase),
  validate,
]

const withPodRestarts = (stages: Stage[]): Phase[] => [...begin, ...staged, ...stages.map(stagePhase), validate]

const restartsK3s = (stages: Stage[]): boolean =>
  stages.some(({ id, takesOver }) => id === 'services' || takesOver === 'ServiceLB')

const withoutMove = (stages: Stage[]): Phase[] => [
  ...begin,
  phase('policies', 'Policies', [builtin['policies-protected']()]), // remove the admission policy of an earlier release
  restartsK3s(stages) ? quietBeforeRestart : quiet,
  ...stages.map(stagePhase),
  validate,
]

export const yourCilium = defineRunbook({
  name: 'your-cilium',
  description: 'Move to Cilium if flannel still runs, then apply your values file in stages',
  startsFrom: ['flannel', 'cilium'],
  phases(context) {
    const stages = stagesOf(context)
    const [first, ...later] = stages
    if (first?.id !== 'move') return withoutMove(stages)
    return context.inventory.cilium.move.kind === 'in-place' ? withMoveInPlace(first, later) : withPodRestarts(stages)
  },
  finished: (context) => isMoved(context) && isDone(context, [builtin['policies-protected']()]),
})
