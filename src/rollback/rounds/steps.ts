/** Steps that only the rollbacks of a move in place have. */

import { underGuardsLeft, undoUnderGuard } from '../../changes/guard/under-guard.ts'
import { stopCilium } from '../../changes/release/uninstalled.ts'
import { itemsLeft, setAllSuspended } from '../../cluster/pods/suspended.ts'
import { correctionsLeft } from '../../cluster/policies/earlier-releases/left.ts'
import { deleteCorrections } from '../../cluster/policies/earlier-releases/removed.ts'
import { bind } from '../../engine/model.ts'
import { runIdSchema } from '../../model/facts/names.ts'
import { rollbackOnly, type StepTable } from '../../model/steps/declare.ts'
import { onRollback } from '../../model/steps/on-rollback.ts'
import { minutes, onCluster, onEveryNode } from '../../model/steps/step.ts'
import { mustAnswer } from '../../model/steps/world.ts'
import { cordonLeftBehind } from './cordon.ts'
import { keeperRemoved } from './keeper-removed.ts'
import { makeRoom } from './make-room.ts'

const nodesReady = onRollback({
  name: 'commit.way-back',
  how: "stop any timer that the run has left to restore the node's network, and make room if /run or the disk is full",
  async run(world, target, _note, task) {
    await makeRoom(world, target, task)
    // A later run, or a run of another machine, may have left one too.
    const { runs = [] } = (await world.look(['guards'], [target])).nodes[target]?.guards ?? {}
    const scope = { agent: false, tables: [] }
    for (const runId of runs.filter((id) => id === task.runId || runIdSchema.safeParse(id).success))
      await underGuardsLeft(world, [target], scope, { ...task, runId }, async () => {}, undoUnderGuard)
  },
})

/** Its note is the id of a later run that held the locks. Only the plan of a take-over has one. */
const stagesLeft = onRollback<string | null>({
  name: 'take-over.way-back',
  how: "resume the CronJobs and Flux objects that have migrate's annotation, stop the probes of a later run, and delete the corrections of an earlier release",
  async run(world, _target, laterRun) {
    const facts = await world.look(['kube'])
    await setAllSuspended(world.kube, itemsLeft(mustAnswer(facts.kube), false), false)
    await deleteCorrections(world.kube, correctionsLeft(facts.kube))
    const { data: runId } = runIdSchema.safeParse(laterRun)
    if (runId !== undefined) await world.probe.stop(runId, facts)
  },
})

export const rollbackOnlySteps = {
  'commit-way-back': rollbackOnly({
    title: 'get each node ready for flannel',
    why: "A timer that restores the node's network would undo what the rollback does, and K3s needs some space to start.",
    operation: nodesReady,
    undoneIn: 'ready',
    ...onEveryNode,
    timeoutMs: minutes(2),
  }),

  'cordon-left-behind': rollbackOnly({
    title: 'cordon the nodes that stay on Cilium, and move CoreDNS off them',
    why: 'A node that stays on Cilium can come back Ready, but without a pod network.',
    operation: cordonLeftBehind,
    undoneIn: 'cordon',
    ...onCluster,
    timeoutMs: minutes(2),
  }),

  'cilium-stop-way-back': rollbackOnly({
    title: "stop Cilium's operator and agents",
    why: 'Once its pods are stopped, Cilium can be removed from the nodes even if helm fails.',
    operation: onRollback({
      name: 'cilium.stop-way-back',
      how: "begin the uninstall, and delete Cilium's operator and the agents' DaemonSet",
      run: (world, _target, _note, task) => stopCilium(world, task),
    }),
    undoneIn: 'agents',
    ...onCluster,
    timeoutMs: minutes(10),
  }),

  'take-over-way-back': rollbackOnly({
    title: "remove what another machine's stages have left",
    why: 'A take-over lacks the journal of the stages, which suspend CronJobs and may have probes of their own.',
    operation: stagesLeft,
    ...onCluster,
    timeoutMs: minutes(5),
    when: (facts) => facts.moveStart !== undefined,
  }),

  'keeper-removed': {
    ...onEveryNode,
    title: 'Remove the keeper that a move in place or its rollback has left',
    why: 'It would keep the routes on Cilium.',
    operation: bind(keeperRemoved, () => undefined),
    risk: 'pods on Cilium lose their network until they are recreated',
    timeoutMs: minutes(2),
  },
} satisfies StepTable
