import { jobImagesOn } from '../../changes/release/job-image.ts'
import { flannelRuns } from '../../cluster/flannel/flags.ts'
import { imagesPresent } from '../../cluster/pods/images-present.ts'
import { bind } from '../../engine/model.ts'
import { type StepTable, withOptions, withTraits } from '../../model/steps/declare.ts'
import { minutes, onEveryNode, preflightGate } from '../../model/steps/step.ts'
import { valuesFit } from './chart-checks.ts'
import { objectsThere } from './chart-needs.ts'
import { stage } from './stage.ts'
import { hasOwnValues, imagesToPull, valueSets } from './value-sets.ts'

export const chartSteps = {
  /** Where a runbook has this step, helm is asked before the plan is made (src/run/planning.ts). */
  'values-fit': (context) => ({
    ...preflightGate({
      title: "Cilium's chart, its agents and the nodes accept your values",
      why: 'A value that the chart refuses would stop the run half-way. A value that an agent refuses makes the agent crash.',
      reads: ['kube', 'network', 'needed'],
      check: (now) => valuesFit(context, now),
    }),
    when: () => hasOwnValues(context.inventory.cilium),
  }),

  /** The run's first checks may be days old by now. */
  'stage-needs': withOptions({ stage }, (given) => {
    const sets = () => valueSets(given).filter((set) => set.stage === given.stage.id && set.stage !== 'move')
    return {
      kind: 'gate',
      title: 'The cluster still has the objects that this stage needs',
      why: 'A Cilium agent does not start without a Secret or a ConfigMap that its pod refers to.',
      reads: ['needed'],
      check: (now) => objectsThere(given, sets(), now).filter(({ level }) => level !== 'warns'),
      timeoutMs: 10_000,
      when: () => sets().some(({ rendering }) => rendering?.references?.some((one) => !one.isDispensable)),
    }
  }),

  'stage-images': withTraits({ undoneIn: 'rest', inLaterRun: 'images' }, (context) => ({
    ...onEveryNode,
    title: 'Pull the images that your values add, on every node',
    why: 'A registry that is down must not stop the run half-way.',
    operation: bind(imagesPresent, (_facts, node) => [
      ...imagesToPull(context, 'stages'),
      // Where the plan has a move, the step images pulls it.
      ...(flannelRuns(context.facts) ? [] : jobImagesOn(context.facts, context.inventory.cilium, node)),
    ]),
    risk: 'the images use disk space and bandwidth',
    timeoutMs: minutes(15),
    takesMs: 60_000,
    skippable: 'the images are then pulled when their pods start',
  })),
} satisfies StepTable
