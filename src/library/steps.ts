/** `cni-migrate/steps`: what our own runbooks are made of (docs/steps.md). */

export { isRouted } from '../changes/release/release-change.ts'
export { standingOf } from '../cluster/cilium/standing.ts'
export { waves } from '../model/steps/waves.ts'
export { valuesOverridden } from '../moves/stages/chart-config-checks.ts'
export { isKubeProxyReplaced } from '../moves/stages/kube-proxy-steps.ts'
export { singleStage } from '../moves/stages/preset.ts'
export { type Stage, wavesOf } from '../moves/stages/stage.ts'
export { stagesOf } from '../moves/stages/stages.ts'
export { unsettled } from '../rollback/recovery/steps.ts'
export { isNothingStuck } from '../rollback/recovery/stuck/stuck.ts'
export { builtin, isDone, onRollback } from './builtin.ts'
