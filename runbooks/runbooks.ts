import { InputError } from '../src/base/errors.ts'
import type { Inventory } from '../src/inventory/schema.ts'
import { type EngineRunbook, forEngine } from '../src/library/for-engine.ts'
import type { Runbook } from '../src/library/runbook.ts'
import { ciliumCrashloopRecovery } from './cilium-crashloop-recovery.ts'
import { ciliumRevertToVxlan } from './cilium-revert-to-vxlan.ts'
import { ciliumToFlannel } from './cilium-to-flannel.ts'
import { flannelToCilium } from './k3s-flannel-to-cilium.ts'
import { flannelToCiliumLive } from './k3s-flannel-to-cilium-live.ts'
import { kubeProxyReplacement } from './kube-proxy-replacement.ts'
import { kubeRouterPurge } from './kube-router-purge.ts'
import { routingModeChange } from './routing-mode-change.ts'
import { stuckPods } from './stuck-pods.ts'

/** Every built-in runbook, by the name that plans and `--runbook` say. */
export const runbooks = {
  'k3s-flannel-to-cilium': flannelToCilium,
  'k3s-flannel-to-cilium-live': flannelToCiliumLive,
  'kube-router-purge': kubeRouterPurge,
  'cilium-to-flannel': ciliumToFlannel,
  'routing-mode-change': routingModeChange,
  'kube-proxy-replacement': kubeProxyReplacement,
  'cilium-revert-to-vxlan': ciliumRevertToVxlan,
  'stuck-pods': stuckPods,
  'cilium-crashloop-recovery': ciliumCrashloopRecovery,
}

/** @throws InputError when there is none of that name: a plan may be of another version */
export function runbookOf(name: string, inventory: Inventory): EngineRunbook {
  const runbook = Object.values(runbooks).find((one) => one.name === name)
  if (runbook !== undefined) return forEngine(runbook as Runbook, inventory)
  throw new InputError(`there is no runbook "${name}"; expected one of ${Object.keys(runbooks).join(', ')}`, {
    next: 'A plan of another version of migrate is carried on with that version.',
  })
}
