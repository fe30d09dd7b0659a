import { isIPv4 } from 'node:net'
import { flannelBridge, flannelVxlan } from '../../cluster/flannel/names.ts'
import type { RuleFinder } from '../../cluster/netfilter/removal.ts'

/**
 * migrate's own chain, which gives packets from some addresses kube-router's mark. kube-router then lets them in, whatever the policies
 * say. It is in the table mangle, which comes before filter and which kube-router never writes.
 */
const chain = 'CNI-MIGRATE-ADMIT'
const table = 'mangle'

export const admitChainRules: RuleFinder = () => [{ table, chains: [chain], rules: [] }]

/**
 * Input for `iptables-restore --noflush` that lets these addresses reach every pod through flannel's tunnel. The chain must not exist.
 * @param sources from the API: what is no IPv4 address is left out
 */
export const admittingInput = (sources: readonly string[]): string =>
  [
    `*${table}`,
    `:${chain} - [0:0]`,
    `-A FORWARD -i ${flannelVxlan} -o ${flannelBridge} -j ${chain}`,
    ...sources.filter(isIPv4).map((source) => `-A ${chain} -s ${source}/32 -j MARK --set-xmark 0x10000/0x10000`),
    'COMMIT',
    '',
  ].join('\n')
