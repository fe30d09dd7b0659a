/**
 * The steps of each stage. A stage is one change of Cilium's Helm values, such as turning Hubble on. src/moves/stages/ declares
 * the stages. In a plan, the stage's id replaces the word `stage` in each step's id: `stage-values` becomes `hubble-values`.
 */
import { isDeepStrictEqual } from 'node:util'
import { type Phase, phase, type Step } from '../src/library/authoring.ts'
import { builtin, onRollback, type Stage, stagesOf, wavesOf } from '../src/library/steps.ts'
import { kubeProxyOff, moved } from './shared.ts'

/** A rollback runs these steps after it has restored the former Helm values. */
const restore = (stage: Stage): Step => [
  onRollback['stage-portmap-back']({ stage }), // let the portmap plugin serve host ports again
  onRollback['stage-sysctls-back']({ stage }), // restore the sysctls that Cilium's agents have changed
  onRollback['stage-agents-back']({ stage }), // restart Cilium's operator and agents with their former values
]

/**
 * Applies the stage's values one wave at a time. A wave is a group of nodes that restart together. If the first wave fails, the run
 * undoes the stage. A later wave that is the last usually needs no check of its own, because the whole stage is verified after it.
 */
const rollOut = (stage: Stage, { checksLastWave = false } = {}): Step => [
  builtin['stage-values']({ stage }), // change the Helm values, and stop the DaemonSet from restarting the agents by itself
  builtin['stage-operator']({ stage }), // restart Cilium's operator
  (context) =>
    wavesOf(context, stage).map((wave, _at, waves) => [
      builtin['stage-agents']({ stage, wave }), // restart Cilium's agents on the nodes of this wave
      // Check that traffic works as before.
      checksLastWave || wave.number === 1 || wave !== waves.at(-1) ? builtin['stage-served']({ stage, wave }) : [],
    ]),
]

const finish = (stage: Stage): Step => [
  builtin['stage-portmap']({ stage }), // if Cilium now serves the host ports, remove the portmap plugin's rules
  builtin['stage-strategy']({ stage }), // restore the update strategy of the agents' DaemonSet
]

const usualSteps = (stage: Stage): Step => [restore(stage), rollOut(stage), finish(stage)]

/** The usual steps, and a temporary rule. The plan has that rule only if this stage turns eBPF masquerading on. */
const mayMasquerade = (stage: Stage): Step => [
  builtin['stage-rule-added']({ stage }), // add a rule that masquerades the pods' packets while the agents restart
  restore(stage),
  rollOut(stage),
  builtin['stage-rule-gone']({ stage }), // delete that rule
  finish(stage),
]

/** Cilium takes over the announcements first, while MetalLB still assigns the addresses. So neither has to start during a gap. */
const fromMetalLb = [
  builtin['addresses-marked'](), // add the labels and annotations that Cilium needs to the LoadBalancer Services
  builtin['addresses-ready'](), // check that Cilium's L2 announcements are on
  builtin['addresses-announced'](), // let Cilium announce the addresses instead of MetalLB
  builtin['metallb-off'](), // stop MetalLB
  builtin['addresses-claimed'](), // check that Cilium can give every Service its address
  builtin['address-pools'](), // create Cilium's address pools
]

/** Cilium announces last, because the Services have the nodes' own addresses until Cilium has its pool. */
const fromServiceLb = [
  builtin['addresses-ready'](), // check that Cilium's L2 announcements are on
  builtin['servicelb-off-kept'](), // let Services keep their endpoints while K3s restarts
  onRollback['servicelb-off-servers-back'](), // restart K3s on the servers, with ServiceLB
  builtin['servicelb-off-flags'](), // disable ServiceLB in K3s' configuration
  builtin['servicelb-off-servers'](), // restart K3s on the servers, one at a time
  builtin['servicelb-off-released'](), // restore any Service that `servicelb-off-kept` has left changed
  builtin['addresses-marked'](), // add the labels and annotations that Cilium needs to the LoadBalancer Services
  builtin['addresses-claimed'](), // check that Cilium can give every Service its address
  builtin['address-pools'](), // create Cilium's address pool, from which each Service gets its new address
  builtin['addresses-announced'](), // let Cilium announce the addresses
]

/** The steps of each stage, by its id. A stage that is not listed here has the usual steps. */
const stepsOf: Record<string, (stage: Stage) => Step> = {
  move: () => moved, // the move has its own phases, so this stage only checks the result
  services: (stage) => [
    restore(stage),
    onRollback['stage-devices-freed']({ stage }), // let kube-proxy serve outside clients before the agents restart
    rollOut(stage, { checksLastWave: true }), // check that Cilium serves on every node before kube-proxy is stopped
    (context) => kubeProxyOff({ again: !stage.presetText && stagesOf(context)[0]?.id === 'move' }), // restart K3s without it
    finish(stage),
  ],
  settings: mayMasquerade,
  masquerading: mayMasquerade,
  'native-routing': (stage) => [
    onRollback['stage-routes-gone']({ stage }), // delete the copy of the routes, after the agents have restarted
    restore(stage),
    onRollback['stage-routes-copied']({ stage }), // copy the routes to other nodes' pods, before the agents restart
    rollOut(stage),
    finish(stage),
  ],
  bandwidth: (stage) => [
    usualSteps(stage),
    builtin['stage-paced']({ stage }), // check that the bandwidth manager runs on every node
  ],
  envoy: (stage) => [
    usualSteps(stage),
    builtin['stage-pods']({ stage }), // wait until Envoy is ready on every node
  ],
  addresses: (stage) => (isDeepStrictEqual(stage.before, stage.values) ? [] : usualSteps(stage)), // restart only if a value changes
}

export const stagePhase = (stage: Stage): Phase => ({
  ...phase(stage.id, `Stage ${stage.id}: ${stage.title}${stage.isTested ? '' : ' (not tested)'}`, [
    // A stage that shares the restart of an earlier stage has no values to apply.
    stage.sharesWith ? [] : (stepsOf[stage.id] ?? usualSteps)(stage),
    stage.takesOver === 'MetalLB' ? fromMetalLb : [],
    stage.takesOver === 'ServiceLB' ? fromServiceLb : [],
    builtin.stage({ stage }), // check that every connection that worked before still works
  ]),
  stage: { title: stage.title, isTested: stage.isTested, isAtOnce: stage.isAtOnce === true },
})
