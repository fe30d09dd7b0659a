/** `cni-migrate/steps`: what our own runbooks are made of (docs/steps.md). Every name here keeps working in every later release. */

export { isRouted } from '../cluster/agents/release-change.ts'
export { unsettled } from '../cluster/recovery/steps.ts'
export { isKubeProxyReplaced } from '../cluster/stages/kube-proxy-steps.ts'
export { type Stage, stagesOf } from '../cluster/stages/stages.ts'
export { wavesOf } from '../cluster/stages/steps.ts'
export { waves } from '../cluster/steps/waves.ts'
export { isNothingStuck } from '../cluster/stuck/steps.ts'
export { builtin, isDone, onRollback } from './builtin.ts'
