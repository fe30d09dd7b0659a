/**
 * From the cluster as it is to the Cilium of the person's values file: the move, unless Cilium runs already, and then the stages
 * that these values need. Each stage ends with a full verify, whose step has the stage's id: a place to stop, or to roll back to.
 */
import { isDeepStrictEqual } from 'node:util'
import { defineRunbook, phase, type RunbookContext, type Step } from '../src/library/authoring.ts'
import { builtin, onRollback, type Stage, stagesOf, wavesOf } from '../src/library/steps.ts'
import { staged } from './k3s-flannel-to-cilium.ts'
import { inPlace } from './k3s-flannel-to-cilium-in-place.ts'
import { evidenceBefore, kubeProxyGone, quiet, restartWithoutKubeProxy, safety } from './shared.ts'

const goal = 'services'

const withCilium = [
  phase('checks', 'Checks', [
    builtin['inventory-complete']({ goal }),
    builtin['cluster-whole']({ goal }),
    builtin['k3s-as-expected']({ goal }),
    builtin['nobody-interferes']({ goal }),
    builtin['agents-can-start'](),
    builtin['values-fit'](),
  ]),
  evidenceBefore,
  safety,
]

/** At the end of these phases, with or without the move. */
const added: Record<string, Step[]> = {
  checks: [builtin['stages-fit'](), builtin['addresses-can-move']()],
  safety: [builtin['stage-images']()],
}

/** Cilium announces while MetalLB still gives the addresses, so that neither has to start while nobody announces. */
const fromMetalLb = [
  builtin['addresses-marked'](),
  builtin['addresses-ready'](),
  builtin['addresses-announced'](),
  builtin['metallb-off'](),
  builtin['addresses-claimed'](),
  builtin['address-pools'](),
]

/** Cilium announces last: until it has its pool, the Services have the addresses of the nodes. */
const fromServiceLb = [
  builtin['addresses-ready'](),
  builtin['servicelb-off-kept'](),
  onRollback['servicelb-off-servers-back'](),
  builtin['servicelb-off-flags'](),
  builtin['servicelb-off-servers'](),
  builtin['servicelb-off-released'](),
  builtin['addresses-marked'](),
  builtin['addresses-claimed'](),
  builtin['address-pools'](),
  builtin['addresses-announced'](),
]

function phaseOf(stage: Stage, context: RunbookContext, hasMoved: boolean) {
  const title = `Stage ${stage.id}: ${stage.title}${stage.isProved ? '' : ' (not proved)'}`
  if (stage.id === 'move')
    return phase('move', title, [builtin['pods-carried'](), builtin['leftovers-gone'](), builtin.stage({ stage })])
  const addresses = stage.takesOver ? { MetalLB: fromMetalLb, ServiceLB: fromServiceLb }[stage.takesOver] : []
  if (stage.id === 'addresses' && isDeepStrictEqual(stage.before, stage.values))
    return phase(stage.id, title, [addresses, builtin.stage({ stage })])
  const waves = wavesOf(context, stage)
  const only = (id: string, ...steps: Step[]) => (stage.id === id ? steps : [])
  return phase(stage.id, title, [
    only('masquerading', builtin['stage-rule-added']({ stage })),
    only('native-routing', onRollback['stage-routes-gone']({ stage })),
    onRollback['stage-portmap-back']({ stage }),
    onRollback['stage-sysctls-back']({ stage }),
    onRollback['stage-agents-back']({ stage }),
    only('native-routing', onRollback['stage-routes-copied']({ stage })),
    only('services', onRollback['stage-devices-freed']({ stage })),
    builtin['stage-values']({ stage }),
    builtin['stage-operator']({ stage }),
    waves.map((wave) => [
      builtin['stage-agents']({ stage, wave }),
      // After the last wave, verify follows. But kube-proxy goes only if Cilium serves on every node.
      wave !== waves.at(-1) || stage.id === 'services' ? builtin['stage-served']({ stage, wave }) : [],
    ]),
    only(
      'services',
      builtin['kube-proxy-off-kept'](),
      restartWithoutKubeProxy({ again: hasMoved }),
      builtin['kube-proxy-off-released'](),
      kubeProxyGone,
    ),
    only('masquerading', builtin['stage-rule-gone']({ stage })),
    builtin['stage-portmap']({ stage }),
    builtin['stage-strategy']({ stage }),
    addresses,
    builtin.stage({ stage }),
  ])
}

export const yourCilium = defineRunbook({
  name: 'your-cilium',
  description: 'Arrive at the Cilium of your values file: the move, then only the stages that the values need',
  phases(context) {
    const stages = stagesOf(context)
    const moves = stages[0]?.id === 'move'
    const move = context.inventory.cilium.podCidr === 'keep' ? inPlace : staged
    const before = moves ? move.filter(({ id }) => id !== 'validate') : withCilium
    const isQuiet = before.some(({ id }) => id === 'quiet')
    return [
      ...before.map((one) => ({ ...one, steps: [...one.steps, added[one.id] ?? []] })),
      ...stages.flatMap((stage, at) => [
        // Flux would undo the values.
        ...(!isQuiet && at === (moves ? 1 : 0) ? [quiet] : []),
        phaseOf(stage, context, moves),
      ]),
      phase('validate', 'Validate', [builtin.unquiet(), builtin.measured(), builtin['evidence-after']()]),
    ]
  },
  finished: (context) => stagesOf(context).length === 0,
})
