import { type Command, Option } from 'commander'
import type { PoliciesMeanwhile } from '../cluster/cilium/values.ts'
import { helpTable } from './options.ts'

export interface RunbookFlags {
  runbook: string
  /** Only for k3s-flannel-to-cilium. */
  order?: 'staged' | 'flannel-first'
  /** Only for k3s-flannel-to-cilium-live. */
  policies?: PoliciesMeanwhile
  /** Only for routing-mode-change. */
  to?: 'native' | 'tunnel'
}

/** Options that choose what is planned. */
export const choicesOfPlan = ['runbook', 'order', 'policies', 'to']

/** The runbooks of runbooks/runbooks.ts, which is slow to load. A test compares the names. */
const runbooks: Readonly<Record<string, string>> = {
  'k3s-flannel-to-cilium': 'move to Cilium, the whole cluster at once',
  'k3s-flannel-to-cilium-live': 'move to Cilium node by node, while the cluster stays available',
  'kube-router-purge': 'remove the rules that a switched-off kube-router left',
  'cilium-to-flannel': 'move back to flannel when migrate rollback is not possible',
  'routing-mode-change': 'switch Cilium between tunnel and native routing',
  'kube-proxy-replacement': 'let Cilium serve Services, and switch kube-proxy off',
  'cilium-revert-to-vxlan': 'repair a cluster whose nodes route in different ways',
  'stuck-pods': 'free pods and other objects that hang after an incident',
  'cilium-crashloop-recovery': 'repair Cilium agents that crash and cut nodes off',
}

export const runbookNames = Object.keys(runbooks)

function orderOption(): Option {
  const option = new Option(
    '--order <order>',
    'for k3s-flannel-to-cilium. staged (default): Cilium first starts beside flannel. flannel-first: for clusters without a free tunnel port or pod range',
  ).choices(['staged', 'flannel-first'])
  const choose = option.parseArg
  // The name of flannel-first before 0.3.0 still works, unlisted.
  return option.argParser((word, previous) => (word === 'seed' ? word : choose?.(word, previous)))
}

export function withRunbookOptions(command: Command): Command {
  return command
    .addHelpText('after', () => `\nRunbooks:\n${helpTable(Object.entries(runbooks))}`)
    .addOption(
      new Option('--runbook <name>', 'what to do: see below').choices(runbookNames).default('k3s-flannel-to-cilium'),
    )
    .addOption(orderOption())
    .addOption(
      new Option(
        '--policies <state>',
        'for k3s-flannel-to-cilium-live: NetworkPolicies while the nodes move. open: not enforced. closed: a pod that a policy selects reaches only pods on its own network',
      ).choices(['open', 'closed']),
    )
    .addOption(
      new Option('--to <mode>', 'for routing-mode-change: how packets of pods reach other nodes').choices([
        'native',
        'tunnel',
      ]),
    )
}

/** The ways from flannel to Cilium that `--compare` shows. */
export const waysToMove: readonly RunbookFlags[] = [
  { runbook: 'k3s-flannel-to-cilium', order: 'staged' },
  { runbook: 'k3s-flannel-to-cilium-live', policies: 'open' },
  { runbook: 'k3s-flannel-to-cilium-live', policies: 'closed' },
]

/** The parameters that were given. The runbook refuses those that it does not have. */
export const paramsOf = ({ order, policies, to }: RunbookFlags): Omit<Partial<RunbookFlags>, 'runbook'> => ({
  ...(order === undefined ? {} : { order }),
  ...(policies === undefined ? {} : { policies }),
  ...(to === undefined ? {} : { to }),
})
