/** The steps of each stage. In a plan, the stage's id stands in place of `stage`. src/cluster/stages/ has the stages. */
import { isDeepStrictEqual } from 'node:util'
import { type Phase, phase, type Step } from '../src/library/authoring.ts'
import { builtin, onRollback, type Stage, stagesOf, wavesOf } from '../src/library/steps.ts'
import { kubeProxyOff, moved } from './shared.ts'

/** A rollback runs these when the former values are back. */
const restore = (stage: Stage): Step => [
  onRollback['stage-portmap-back']({ stage }),
  onRollback['stage-sysctls-back']({ stage }),
  onRollback['stage-agents-back']({ stage }),
]

/** The last wave needs no check of its own where the stage's verify follows. */
const rollOut = (stage: Stage, { checksLastWave = false } = {}): Step => [
  builtin['stage-values']({ stage }),
  builtin['stage-operator']({ stage }),
  (context) =>
    wavesOf(context, stage).map((wave, _at, waves) => [
      builtin['stage-agents']({ stage, wave }),
      checksLastWave || wave !== waves.at(-1) ? builtin['stage-served']({ stage, wave }) : [],
    ]),
]

const finish = (stage: Stage): Step => [builtin['stage-portmap']({ stage }), builtin['stage-strategy']({ stage })]

const usualSteps = (stage: Stage): Step => [restore(stage), rollOut(stage), finish(stage)]

/** The rule is planned only if this restart brings eBPF masquerading. */
const mayMasquerade = (stage: Stage): Step => [
  builtin['stage-rule-added']({ stage }),
  restore(stage),
  rollOut(stage),
  builtin['stage-rule-gone']({ stage }),
  finish(stage),
]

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

/** A stage that is not here has the usual steps. */
const stepsOf: Record<string, (stage: Stage) => Step> = {
  move: () => moved,
  services: (stage) => [
    restore(stage),
    onRollback['stage-devices-freed']({ stage }),
    rollOut(stage, { checksLastWave: true }), // kube-proxy goes only if Cilium serves on every node
    (context) => kubeProxyOff({ again: stagesOf(context)[0]?.id === 'move' }),
    finish(stage),
  ],
  settings: mayMasquerade,
  masquerading: mayMasquerade,
  'native-routing': (stage) => [
    onRollback['stage-routes-gone']({ stage }),
    restore(stage),
    onRollback['stage-routes-copied']({ stage }),
    rollOut(stage),
    finish(stage),
  ],
  bandwidth: (stage) => [usualSteps(stage), builtin['stage-paced']({ stage })],
  envoy: (stage) => [usualSteps(stage), builtin['stage-pods']({ stage })],
  addresses: (stage) => [
    isDeepStrictEqual(stage.before, stage.values) ? [] : usualSteps(stage),
    stage.takesOver === 'MetalLB' ? fromMetalLb : [],
    stage.takesOver === 'ServiceLB' ? fromServiceLb : [],
  ],
}

export const stagePhase = (stage: Stage): Phase => ({
  ...phase(stage.id, `Stage ${stage.id}: ${stage.title}${stage.isTested ? '' : ' (not tested)'}`, [
    stage.sharesWith ? [] : (stepsOf[stage.id] ?? usualSteps)(stage),
    builtin.stage({ stage }),
  ]),
  stage: { title: stage.title, isTested: stage.isTested, isAtOnce: stage.isAtOnce === true },
})
