/**
 * The stage `services` of your-cilium alone, without a values file. Cilium and kube-proxy both serve for a while: Cilium takes
 * over wave by wave, and only then does K3s restart without kube-proxy, in waves too. kube-proxy's rules are removed last.
 */
import { defineRunbook, phase } from '../src/library/authoring.ts'
import { builtin, isKubeProxyReplaced, onRollback, singleStage, wavesOf } from '../src/library/steps.ts'
import { evidenceBefore, kubeProxyOff, quietBeforeRestart, safety } from './shared.ts'

const goal = 'services'
const values = 'services'

export const kubeProxyReplacement = defineRunbook({
  name: 'kube-proxy-replacement',
  description: 'Let Cilium serve Services, and switch kube-proxy off',
  startsFrom: ['cilium', 'both'],
  phases: (context) => [
    phase('checks', 'Checks', [
      builtin['inventory-complete']({ goal }),
      builtin['cluster-whole']({ goal }),
      builtin['k3s-as-expected']({ goal }),
      builtin['release-fits']({ values }),
      builtin['kernels-fit']({ goal }),
      builtin['nobody-interferes']({ goal }),
      builtin['writes-allowed']({ restartsK3s: true }),
      builtin['pods-unharmed'](),
      builtin['baseline-holds'](),
    ]),
    evidenceBefore,
    safety,
    quietBeforeRestart,
    phase('values', 'Prepare Cilium', [
      builtin['services-still-fit'](),
      onRollback['sysctls-way-back']({ values }),
      onRollback['agents-way-back']({ values }),
      onRollback['stage-devices-freed']({ stage: singleStage(context, values) }),
      builtin['services-values'](),
      builtin['stage-operator']({ stage: singleStage(context, values) }),
    ]),
    ...wavesOf(context, singleStage(context, values)).map((wave) =>
      phase(
        `services-${wave.number}`,
        `Services on ${wave.nodes.length > 4 ? `${wave.nodes.length} nodes` : wave.nodes.join(', ')}`,
        [builtin.services({ wave }), builtin.served({ wave })],
      ),
    ),
    phase('kube-proxy-off', 'kube-proxy off', [kubeProxyOff({ again: false }), builtin.strategy({ values })]),
    phase('validate', 'Validate', [
      builtin.unquiet(),
      builtin.measured(),
      builtin['evidence-after'](),
      builtin['clients-served'](),
      builtin['connectivity-kept'](),
      builtin['start-released'](),
    ]),
  ],
  finished: isKubeProxyReplaced,
})
