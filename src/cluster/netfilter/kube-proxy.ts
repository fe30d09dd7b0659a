/** Which iptables rules are kube-proxy's. */
import type { RuleFinder } from './removal.ts'
import { chainNames } from './ruleset.ts'

const kubeProxyChain =
  /^KUBE-(SERVICES|EXTERNAL-SERVICES|NODEPORTS|FORWARD|PROXY-(FIREWALL|CANARY)|(SVC|SVL|SEP|EXT|FW|XLB)-[A-Z2-7]{16})$/
/** Before Kubernetes 1.28 the kubelet writes these too, and writes them again. Alone they do nothing. */
const sharedWithKubelet = ['KUBE-MARK-MASQ', 'KUBE-POSTROUTING']

export const kubeProxyRules: RuleFinder = (ruleset) =>
  ruleset.map((table) => {
    const own = chainNames(table, (name) => kubeProxyChain.test(name))
    const shared = own.length === 0 ? [] : chainNames(table, (name) => sharedWithKubelet.includes(name))
    return { table: table.name, chains: [...own, ...shared], rules: [] }
  })
