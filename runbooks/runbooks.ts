import { afterUpdate } from './after-update.ts'
import { ciliumCrashloopRecovery } from './cilium-crashloop-recovery.ts'
import { ciliumRevertToVxlan } from './cilium-revert-to-vxlan.ts'
import { ciliumToFlannel } from './cilium-to-flannel.ts'
import { flannelToCilium } from './k3s-flannel-to-cilium.ts'
import { flannelToCiliumInPlace } from './k3s-flannel-to-cilium-in-place.ts'
import { flannelToCiliumLive } from './k3s-flannel-to-cilium-live.ts'
import { kubeProxyReplacement } from './kube-proxy-replacement.ts'
import { kubeRouterPurge } from './kube-router-purge.ts'
import { routingModeChange } from './routing-mode-change.ts'
import { stuckPods } from './stuck-pods.ts'
import { yourCilium } from './your-cilium.ts'

/** Every built-in runbook, by the name that plans and `--runbook` say. */
export const runbooks = {
  'k3s-flannel-to-cilium-in-place': flannelToCiliumInPlace,
  'k3s-flannel-to-cilium': flannelToCilium,
  'k3s-flannel-to-cilium-live': flannelToCiliumLive,
  'your-cilium': yourCilium,
  'after-update': afterUpdate,
  'kube-router-purge': kubeRouterPurge,
  'cilium-to-flannel': ciliumToFlannel,
  'routing-mode-change': routingModeChange,
  'kube-proxy-replacement': kubeProxyReplacement,
  'cilium-revert-to-vxlan': ciliumRevertToVxlan,
  'stuck-pods': stuckPods,
  'cilium-crashloop-recovery': ciliumCrashloopRecovery,
}
