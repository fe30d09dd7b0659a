/**
 * One stage: the installed values with another routing mode, whoever installed Cilium. After the first, all agents restart at once:
 * nodes in different modes exchange no pod packets (cilium#9680, #36968). With eBPF host routing, your-cilium avoids this gap.
 * kube-proxy, or its replacement, stays: native routing works with both, and a change would break connections to Services.
 */
import { defineRunbook, phase, z } from '../src/library/authoring.ts'
import { builtin, isRouted, singleStage } from '../src/library/steps.ts'
import { isBegunWithoutStage } from './earlier-releases.ts'
import { changeRouting, checkRouting, evidenceBefore, quiet, safety, verification } from './shared.ts'
import { stagePhase } from './stages.ts'

export const routingModeChange = defineRunbook({
  name: 'routing-mode-change',
  description: "Change Cilium's routing from tunnel to native or back, on all nodes at once",
  startsFrom: ['cilium', 'both'],
  options: z.object({ to: z.enum(['native', 'tunnel']).describe('how packets of pods reach other nodes') }),
  phases: (context) => [
    evidenceBefore,
    safety,
    quiet,
    isBegunWithoutStage(context)
      ? changeRouting(context.options.to)
      : stagePhase(singleStage(context, context.options.to)),
    checkRouting(context.options.to),
    phase('validate', 'Validate', [builtin.unquiet(), verification]),
  ],
  finished: (context) => isRouted(context, context.options.to),
})
