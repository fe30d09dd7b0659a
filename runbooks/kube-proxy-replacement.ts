/** The stage `services` of your-cilium alone: the installed values, and those that let Cilium serve Services. */
import { defineRunbook, phase } from '../src/library/authoring.ts'
import { builtin, isKubeProxyReplaced, singleStage } from '../src/library/steps.ts'
import { formerServices, isBegunWithoutStage } from './earlier-releases.ts'
import { evidenceBefore, quietBeforeRestart, safety, verification } from './shared.ts'
import { stagePhase } from './stages.ts'

const goal = 'services'

export const kubeProxyReplacement = defineRunbook({
  name: 'kube-proxy-replacement',
  description: 'Let Cilium serve Services, and switch kube-proxy off',
  startsFrom: ['cilium', 'both'],
  phases: (context) => [
    phase('checks', 'Checks', [
      builtin['inventory-complete']({ goal }),
      builtin['cluster-whole']({ goal }),
      builtin['k3s-as-expected']({ goal }),
      builtin['kernels-fit']({ goal }),
      builtin['nobody-interferes']({ goal }),
    ]),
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
