/** The stage `services` of your-cilium alone: the installed values, and those that let Cilium serve Services. */
import { defineRunbook, phase } from '../src/library/authoring.ts'
import { builtin, isKubeProxyReplaced, singleStage } from '../src/library/steps.ts'
import { formerServices, isBegunWithoutStage } from './earlier-releases.ts'
import { evidenceBefore, quietBeforeRestart, safety, verification } from './shared.ts'
import { stagePhase } from './stages.ts'

export const kubeProxyReplacement = defineRunbook({
  name: 'kube-proxy-replacement',
  description: 'Let Cilium serve Services, and switch kube-proxy off',
  startsFrom: ['cilium', 'both'],
  phases: (context) => [
    evidenceBefore,
    safety,
    quietBeforeRestart,
    ...(isBegunWithoutStage(context) ? formerServices(context) : [stagePhase(singleStage(context, 'services'))]),
    phase('validate', 'Validate', [
      builtin.unquiet(),
      isBegunWithoutStage(context) ? builtin['clients-served']() : [],
      verification,
      builtin['start-released'](),
    ]),
  ],
  finished: isKubeProxyReplaced,
})
