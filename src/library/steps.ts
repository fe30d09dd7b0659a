/** `cni-migrate/steps`: what our own runbooks are made of (docs/steps.md). Every name here keeps working in every later release. */

export { standingOf } from '../cluster/cilium/standing.ts'
export { unsettled } from '../cluster/recovery/steps.ts'
export { isNothingStuck } from '../cluster/recovery/stuck/steps.ts'
export { isRouted } from '../cluster/release/release-change.ts'
export { valuesOverridden } from '../cluster/stages/chart-config-checks.ts'
export { isKubeProxyReplaced } from '../cluster/stages/kube-proxy-steps.ts'
export { wavesOf } from '../cluster/stages/stage.ts'
export { waves } from '../cluster/steps/waves.ts'
export { builtin, isDone, onRollback } from './builtin.ts'
export { type Stage, singleStage, stagesOf } from './earlier-releases/stages.ts'
