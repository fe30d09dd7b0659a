/** Up to 0.30.0, kube-proxy-replacement and routing-mode-change had no stage. A run of then goes on with the steps of its plan. */
import { type Phase, phase, type RunbookContext } from '../src/library/authoring.ts'
import { builtin, onRollback, singleStage, wavesOf } from '../src/library/steps.ts'
import { kubeProxyOff } from './shared.ts'

export const isBegunWithoutStage = (context: RunbookContext & { begun?: { steps: readonly object[] } }): boolean =>
  context.begun?.steps.some((step) => 'stage' in step) === false

export function formerServices(context: RunbookContext): Phase[] {
  const values = 'services'
  const stage = singleStage(context, values)
  return [
    phase('values', 'Prepare Cilium', [
      onRollback['sysctls-way-back']({ values }),
      onRollback['agents-way-back']({ values }),
      onRollback['stage-devices-freed']({ stage }),
      builtin['services-values'](),
      builtin['stage-operator']({ stage }),
    ]),
    ...wavesOf(context, stage).map((wave) =>
      phase(`services-${wave.number}`, 'Services', [builtin.services({ wave }), builtin.served({ wave })]),
    ),
    phase('kube-proxy-off', 'kube-proxy off', [kubeProxyOff({ again: false }), builtin.strategy({ values })]),
  ]
}
