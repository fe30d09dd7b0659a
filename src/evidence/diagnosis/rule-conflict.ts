import type { NodeSignals } from '../baseline/evidence.ts'
import { conflictsOf, type NodeConflict, type Signals, signalPoints, thresholds, worst } from './conflict-signals.ts'
import { type Advice, type Diagnosis, diagnosed, type Figure, isStoppedThere, type Rule } from './diagnosis.ts'

/** Where the decision flow of the field guide ends. */
type Branch = 'contention' | 'corruption' | 'too-many-rules' | 'watch-failure' | 'cni' | 'conntrack'

const titles: Record<Branch, string> = {
  contention: 'several programs write iptables rules and block each other',
  corruption: 'iptables rules were damaged by another program',
  'too-many-rules': 'kube-proxy is slow because there are too many iptables rules',
  'watch-failure': 'kube-proxy no longer writes its rules in time',
  cni: 'new pods do not get their network',
  conntrack: 'the conntrack table is nearly full',
}

const explanations: Record<Branch, string> = {
  contention:
    'Several programs need the xtables lock, and each waits while another holds it. Services and new pods get their rules late.',
  corruption:
    'Some rules have lost their match condition and now apply to all packets. Rules lose their condition when a program saves and restores the tables with another version or backend of iptables.',
  'too-many-rules':
    'kube-proxy reads and writes all rules in every sync, and holds the xtables lock until it is done. With this many rules, each sync takes too long.',
  'watch-failure':
    "kube-proxy is slow or has stopped, although nothing holds the xtables lock and the rules are intact. kube-proxy's connection to the API may be broken.",
  cni: 'kube-proxy works. The CNI does not set up the network of new pods.',
  conntrack: 'When the conntrack table is full, the kernel silently drops new connections, whatever the rules say.',
}

/**
 * Decides in this order: lock messages, damaged rules, too many rules, a stale sync, the CNI, conntrack. Lock messages and
 * damaged rules are direct signs and count alone. A slow sync alone may be a busy moment, and pods also wait for volumes.
 */
function branchOf(has: (name: keyof Signals) => boolean, { stuckSandboxes }: NodeSignals): Branch | null {
  if (has('lock')) return 'contention'
  if (has('malformed')) return 'corruption'
  if (has('syncTime') && has('rules')) return 'too-many-rules'
  if ((has('syncTime') && has('syncAge')) || has('pending')) return 'watch-failure'
  const forNetwork = stuckSandboxes.some(({ reason }) => /network|cni|sandbox/i.test(reason))
  if (has('sandboxes') && (has('cniRestarts') || forNetwork)) return 'cni'
  return has('conntrack') ? 'conntrack' : null
}

/**
 * certain: two of these on one node: lock messages, damaged rules, a slow sync. likely: lock messages or damaged rules.
 * possible: only their consequences.
 */
function confidenceFor(has: (name: keyof Signals) => boolean): Diagnosis['confidence'] {
  const direct = (['lock', 'malformed'] as const).filter(has).length
  const slow = has('syncTime') ? 1 : 0
  if (direct > 0 && direct + slow >= 2) return 'certain'
  return direct > 0 ? 'likely' : 'possible'
}

function adviceFor(branch: Branch, { node, read }: NodeConflict, damaged: boolean): Advice[] {
  const cordon: Advice = {
    text: `Cordon ${node} until this is fixed.`,
    command: `kubectl cordon ${node}`,
    warning: 'no new pod is scheduled on this node, so the other nodes must have room',
  }
  const contention: Advice[] = [
    {
      text: `Find out on ${node} which program holds the xtables lock. If that program restarts all the time, fix that first.`,
      command: 'lsof /run/xtables.lock',
    },
    cordon,
    {
      text: 'Let kube-proxy write less often: set kube-proxy-arg: iptables-sync-period in the configuration of K3s.',
      warning: 'changes of Services then take longer to apply',
    },
    { text: 'With thousands of Services: use IPVS or nftables mode, or Cilium, which needs no iptables.' },
  ]
  const corruption: Advice[] = [
    {
      text: 'Before you restart anything, run iptables-save on this node and on a healthy one, and compare KUBE-FIREWALL and KUBE-MARK-MASQ.',
      warning: 'with damaged rules, a restart can make the node unreachable',
    },
    {
      text: `Let all programs use the same iptables backend and similar versions. On ${node} there are: ${read.iptables.map(({ where, version, backend }) => `${where} ${version}${backend === null ? '' : ` (${backend})`}`).join(', ') || 'not known'}.`,
    },
    cordon,
    {
      text: 'Then empty only the damaged chain (iptables -t TABLE -F CHAIN), and restart K3s: kube-proxy writes the chain again.',
      warning: "this interrupts the node's connections to Services",
    },
  ]
  if (branch === 'contention') return damaged ? [...new Set([...contention, ...corruption])] : contention
  if (branch === 'corruption') return corruption
  if (branch === 'too-many-rules') return contention.slice(2)
  if (branch === 'watch-failure')
    return [
      {
        text: `Look for errors about the API in the log of ${node}.`,
        command: `journalctl -u k3s -u k3s-agent --since -15min`,
      },
    ]
  if (branch === 'cni')
    return [
      { text: `Restart the CNI's pod on ${node}. Look in /etc/cni/net.d for an empty file, or one of another CNI.` },
      {
        text: `Check whether ${node} has free pod addresses, and whether the CNI's pod was killed for lack of memory.`,
      },
    ]
  return [
    {
      text: `Enlarge the table on ${node} now:`,
      command: `sysctl -w net.netfilter.nf_conntrack_max=${2 * (read.conntrack?.max ?? 131_072)}`,
      warning: 'each entry takes about 300 bytes of kernel memory',
    },
    { text: 'Then look for a program that opens connections and does not close them:', command: 'conntrack -S' },
  ]
}

function figuresOf(nodes: readonly NodeConflict[]): Figure[] {
  const figure = (name: keyof Signals, rest: Omit<Figure, 'value'>, scale = 1): Figure[] => {
    const value = worst(nodes, name)?.signals[name].value ?? null
    return value === null || value === 0 ? [] : [{ ...rest, value: Math.round(value * scale * 10) / 10 }]
  }
  return [
    ...figure('lock', { what: 'messages about a held lock', unit: '/min', threshold: thresholds.lockPerMinute }),
    ...figure('syncTime', { what: 'time of a kube-proxy sync, p99', unit: 'ms', threshold: thresholds.syncP99Ms }),
    ...figure('syncAge', { what: 'time since its last sync', unit: 'ms', threshold: thresholds.lastSyncAgeMs }),
    ...figure('malformed', { what: 'rules without their match condition', unit: 'rules', threshold: 1 }),
    ...figure('rules', { what: 'iptables rules', unit: 'rules', threshold: thresholds.rules }),
    ...figure('conntrack', { what: 'conntrack used', unit: '%', threshold: 100 * thresholds.conntrackShare }, 100),
    ...figure('sandboxes', { what: 'longest wait for a sandbox', unit: 'ms', threshold: thresholds.sandboxMs }),
  ]
}

/** kube-proxy, the CNI and others write the same kernel tables under one lock, and can break each other's rules. */
export const ruleConflict: Rule = {
  id: 'rule-conflict',
  move: 'unknown',
  explains: isStoppedThere,
  judge(evidence) {
    const nodes = conflictsOf(evidence)
    const notMeasured = nodes.flatMap(({ node, read }) =>
      read.problems.map((problem) => (problem.startsWith(`${node}: `) ? problem : `${node}: ${problem}`)),
    )
    const found = nodes.flatMap((one) => {
      const has = (name: keyof Signals) => one.signals[name].warns === true
      const branch = branchOf(has, one.read)
      const signs = Object.values(one.signals).filter(({ warns }) => warns)
      return branch === null ? [] : [{ one, has, branch, signs }]
    })
    // The advice is for the node with the most warning signs.
    const leading = found.toSorted((a, b) => b.signs.length - a.signs.length)[0]
    const affected = found.map(({ one }) => one)
    const [first, ...rest] = figuresOf(affected)
    if (leading === undefined || first === undefined) return { diagnosis: null, notMeasured }
    const { one, has, branch } = leading
    const isLocal = affected.length < nodes.length || nodes.length === 1
    const sentences = [
      explanations[branch],
      ...(branch === 'contention' && has('malformed') ? [explanations.corruption] : []),
      isLocal
        ? 'Only the nodes named below show this problem, so look for the cause there.'
        : 'All nodes show this problem, so look for a cause in the whole cluster: a roll-out, or an API server that does not answer.',
    ]
    const diagnosis = {
      title: titles[branch],
      what: sentences.join(' '),
      where: affected.map(({ node }) => `node ${node}`),
      confidence: confidenceFor(has),
      figures: [first, ...rest],
      points: signalPoints(nodes),
      disproof: 'the same failures happen on a node without any of these signs',
      advice: adviceFor(branch, one, has('malformed')),
      source: 'Kubernetes kube-proxy and CNI rule conflicts: detection and fix (field guide)',
    } as const
    return diagnosed(diagnosis, notMeasured)
  },
}
