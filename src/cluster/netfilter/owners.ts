import { ciliumNetworks } from '../cni/files.ts'
import { isInCidr } from '../facts/cidr.ts'
import type { NodeFacts } from '../facts/facts.ts'
import { admitChainRules } from './admit-chain.ts'
import { egressChainRules } from './egress-chain.ts'
import { rulesetNames } from './facts.ts'
import { type IpSet, isCiliumSet, isKubeRouterSet } from './ipset.ts'
import type { OwnRules, RuleFinder } from './removal.ts'
import {
  chainsOf,
  commentOf,
  parse,
  type Rule,
  type Ruleset,
  rulesOf,
  type Table,
  tablesOf,
  targetOf,
  wordsOf,
} from './ruleset.ts'

/** `cni-migrate`: what migrate itself adds for the time of a run. */
export type OwnerName = 'kube-router' | 'kube-proxy' | 'flannel' | 'cilium' | 'cni-migrate'

/** Someone whose rules and ipsets can be removed. */
export interface Owner {
  finders(node: NodeFacts): RuleFinder[]
  ownsSet(set: IpSet): boolean
}

const noSet = (): boolean => false

export const owners: Readonly<Record<OwnerName, Owner>> = {
  // What migrate adds to its rules goes with them.
  'kube-router': { finders: () => [kubeRouterRules, admitChainRules], ownsSet: isKubeRouterSet },
  // In iptables mode it has no sets.
  'kube-proxy': { finders: () => [kubeProxyRules], ownsSet: noSet },
  cilium: { finders: () => [ciliumRules], ownsSet: isCiliumSet },
  'cni-migrate': { finders: () => [egressChainRules], ownsSet: noSet },
  flannel: {
    finders: (node) => [
      flannelRules(node.k3s.flags['cluster-cidr']?.value ?? '10.42.0.0/16'),
      staleHostPortRules(goneSandboxes(node)),
    ],
    ownsSet: noSet,
  },
}

/**
 * Host ports of pods that no longer exist, on any network.
 * @param before the node before the first of these pods was removed. A host port that was added later may belong to a pod that is
 * just starting, whose sandbox is not listed yet.
 */
export function goneHostPorts(before: NodeFacts): Owner {
  const known = new Set(hostPortsOf(before).map(({ sandbox }) => sandbox))
  return {
    finders(node) {
      const isGone = goneSandboxes(node)
      return [staleHostPortRules(isGone && ((id) => known.has(id) && isGone(id)), ['cbr0', ...ciliumNetworks])]
    },
    ownsSet: noSet,
  }
}

/** Whether a sandbox no longer runs; null: containerd did not list the sandboxes. */
function goneSandboxes({ sandboxes }: NodeFacts): ((id: string) => boolean) | null {
  if (sandboxes === null) return null
  const ready = new Set(sandboxes.filter((sandbox) => sandbox.ready).map((sandbox) => sandbox.id))
  return (id) => !ready.has(id)
}

const chainNames = (table: Table, isOwn: (name: string) => boolean) =>
  chainsOf(table)
    .map(({ name }) => name)
    .filter(isOwn)

/** Exact names only: others may have chains whose names begin alike. docs/facts/kube-router.md#chains */
const kubeRouterChain =
  /^KUBE-(ROUTER-(INPUT|FORWARD|OUTPUT)|NWPLCY-(DEFAULT|COMMON|TAIL|[A-Z2-7]{16})|POD-FW-[A-Z2-7]{16})$/

/** kube-router's ACCEPT rules in the built-in chains, word for word, in the wording before and after k3s#7251. */
const explicitAccepts = new Set(
  ['', 'KUBE-ROUTER ']
    .map((name) => `${name}rule to explicitly ACCEPT traffic that comply to network policies`)
    .map((text) => [
      ['-m', 'comment', '--comment', text],
      ['-m', 'mark', '--mark', '0x20000/0x20000'],
    ])
    .flatMap((matches) => [matches, matches.toReversed()])
    .map((matches) => JSON.stringify([...matches.flat(), '-j', 'ACCEPT'])),
)

const isExplicitAccept = (rule: Rule) =>
  ['INPUT', 'FORWARD', 'OUTPUT'].includes(rule.chain) && explicitAccepts.has(JSON.stringify(wordsOf(rule)))

export const kubeRouterRules: RuleFinder = (ruleset) =>
  tablesOf(ruleset)
    .filter((table) => table.name === 'filter')
    .map((table) => ({
      table: table.name,
      chains: chainNames(table, (name) => kubeRouterChain.test(name)),
      rules: rulesOf(table).filter(isExplicitAccept),
    }))

/** docs/facts/k3s.md#kube-proxys-rules */
const kubeProxyChain =
  /^KUBE-(SERVICES|EXTERNAL-SERVICES|NODEPORTS|FORWARD|PROXY-(FIREWALL|CANARY)|(SVC|SVL|SEP|EXT|FW|XLB)-[A-Z2-7]{16})$/
/** Before Kubernetes 1.28 the kubelet writes these too, and writes them again. Alone they do nothing. */
const sharedWithKubelet = ['KUBE-MARK-MASQ', 'KUBE-POSTROUTING']

export const kubeProxyRules: RuleFinder = (ruleset) =>
  tablesOf(ruleset).map((table) => {
    const own = chainNames(table, (name) => kubeProxyChain.test(name))
    const shared = own.length === 0 ? [] : chainNames(table, (name) => sharedWithKubelet.includes(name))
    return { table: table.name, chains: [...own, ...shared], rules: [] }
  })

/** `OLD_` chains exist while the agent replaces its chains. docs/facts/cilium.md#what-an-uninstall-leaves */
const ciliumChain = /^(OLD_)?CILIUM_(INPUT|OUTPUT|FORWARD|(OUTPUT|PRE)_raw|(OUTPUT|PRE|POST)_nat|(PRE|POST)_mangle)$/

export const ciliumRules: RuleFinder = (ruleset) =>
  tablesOf(ruleset).map((table) => ({
    table: table.name,
    chains: chainNames(table, (name) => ciliumChain.test(name)),
    rules: [],
  }))

const flannelChains: Readonly<Record<string, string>> = { filter: 'FLANNEL-FWD', nat: 'FLANNEL-POSTRTG' }

/**
 * flannel's chains, and the single rules of its older versions. docs/facts/flannel.md#rules
 * @param clusterCidr K3s' cluster-cidr. A dual-stack cluster has two, with a comma.
 */
export const flannelRules =
  (clusterCidr: string): RuleFinder =>
  (ruleset) => [
    ...tablesOf(ruleset).map((table) => ({
      table: table.name,
      chains: chainNames(table, (name) => name === flannelChains[table.name]),
      rules: [],
    })),
    ...clusterCidr.split(',').flatMap((cidr) => oldFlannelRules(ruleset, cidr.trim())),
  ]

/**
 * Rules of flannel versions without chains of their own, found by their exact form. A FORWARD rule without a comment could be anyone's.
 * It counts as flannel's only if all four POSTROUTING rules exist too.
 */
function oldFlannelRules(ruleset: Ruleset, cluster: string): OwnRules[] {
  const multicast = cluster.includes(':') ? 'ff00::/8' : '224.0.0.0/4'
  const masquerade = [
    `-s ${cluster} -d ${cluster} -j RETURN`,
    `-s ${cluster} ! -d ${multicast} -j MASQUERADE`,
    `! -s ${cluster} -d ${cluster} -j MASQUERADE`,
  ]
  const forward = [`-s ${cluster} -j ACCEPT`, `-d ${cluster} -j ACCEPT`]
  const rulesIn = (table: string, chain: string) =>
    tablesOf(ruleset)
      .filter((one) => one.name === table)
      .flatMap(rulesOf)
      .filter((rule) => rule.chain === chain)
  const nat = rulesIn('nat', 'POSTROUTING').filter(
    (rule) => masquerade.includes(withoutComment(rule, 'flanneld masq').text) || isPodReturn(rule, cluster),
  )
  const isComplete =
    nat.some((rule) => isPodReturn(rule, cluster)) &&
    masquerade.every((form) => nat.some((rule) => withoutComment(rule, 'flanneld masq').text === form))
  const isOwn = (comment: string) => (rule: Rule) => isComplete || withoutComment(rule, comment).hadComment
  const filter = rulesIn('filter', 'FORWARD').filter((rule) =>
    forward.includes(withoutComment(rule, 'flanneld forward').text),
  )
  return [
    { table: 'filter', chains: [], rules: filter.filter(isOwn('flanneld forward')) },
    { table: 'nat', chains: [], rules: nat.filter(isOwn('flanneld masq')) },
  ]
}

/** A rule without flannel's own comment, and without the option that only some versions add. */
function withoutComment(rule: Rule, comment: string): { text: string; hadComment: boolean } {
  const all = wordsOf(rule)
  const at = all.findIndex((word, index) => word === '--comment' && all[index + 1] === comment)
  const words = at < 0 ? all : all.toSpliced(at - 2, 4)
  return { text: words.filter((word) => word !== '--random-fully').join(' '), hadComment: at >= 0 }
}

/** `! -s CLUSTER -d PODS -j RETURN`, where PODS is this node's own pod range. */
function isPodReturn(rule: Rule, cluster: string): boolean {
  const words = withoutComment(rule, 'flanneld masq').text.split(' ')
  const pods = words[4] ?? ''
  return words.join(' ') === `! -s ${cluster} -d ${pods} -j RETURN` && isInCidr(pods, cluster)
}

const hostPortChain = /^CNI-DN-[0-9a-f]{21}$/
const hostPortComment = /^dnat name: "([^"]*)" id: "([0-9a-f]+)"$/
const sharedChains = ['CNI-HOSTPORT-DNAT', 'CNI-HOSTPORT-SETMARK', 'CNI-HOSTPORT-MASQ']
/** The rules that portmap itself puts into the shared chains. */
const sharedRules = [
  'CNI-HOSTPORT-MASQ -m mark --mark 0x2000/0x2000 -j MASQUERADE',
  'CNI-HOSTPORT-SETMARK -m comment --comment CNI portfwd masquerade mark -j MARK --set-xmark 0x2000/0x2000',
]

/** The rules that lead to the host ports of one pod each. */
const hostPortRules = (table: Table) =>
  rulesOf(table).filter((rule) => rule.chain === 'CNI-HOSTPORT-DNAT' && hostPortChain.test(targetOf(rule) ?? ''))

/** The CNI network and the sandbox to which a host port belongs. */
function podOf(rule: Rule): { network: string; sandbox: string } | null {
  const [, network, sandbox] = hostPortComment.exec(commentOf(rule) ?? '') ?? []
  return network === undefined || sandbox === undefined ? null : { network, sandbox }
}

/**
 * Host port rules of pods that no longer exist. They send traffic nowhere, and come before the rules of running pods:
 * docs/facts/flannel.md#host-port-rules. If no others are left, portmap's shared chains are included.
 * @param isGone whether a sandbox no longer runs. null: not known, so nothing is found
 * @param networks names of CNI networks. flannel's is `cbr0`.
 */
export const staleHostPortRules =
  (isGone: ((sandbox: string) => boolean) | null, networks: readonly string[] = ['cbr0']): RuleFinder =>
  (ruleset) => {
    if (isGone === null) return []
    return tablesOf(ruleset)
      .filter((table) => table.name === 'nat')
      .map((table) => {
        const all = hostPortRules(table)
        const stale = all.filter((rule) => {
          const pod = podOf(rule)
          return pod !== null && networks.includes(pod.network) && isGone(pod.sandbox)
        })
        const kept = new Set(all.filter((rule) => !stale.includes(rule)).map(targetOf))
        const ownChains = new Set(stale.map((rule) => targetOf(rule) ?? '').filter((chain) => !kept.has(chain)))
        const isShared = rulesOf(table).some(
          (rule) =>
            sharedChains.includes(rule.chain) &&
            !stale.includes(rule) &&
            !sharedRules.includes([rule.chain, ...wordsOf(rule)].join(' ')),
        )
        const isWanted = (name: string) =>
          ownChains.has(name) || (stale.length > 0 && !isShared && sharedChains.includes(name))
        return { table: table.name, chains: chainNames(table, isWanted), rules: stale }
      })
  }

/** A rule that leads host ports to one sandbox. */
export interface HostPort {
  sandbox: string
  /** Ports, if they are UDP's. */
  udpPorts: string[]
  /** A later rule leads the same ports to another sandbox, and gets no packet while this one is there. */
  isInTheWay: boolean
}

export function hostPortsOf(node: NodeFacts): HostPort[] {
  return rulesetNames.flatMap((name) => {
    const text = node.netfilter.rulesets[name]
    if (!text?.includes('CNI-DN-')) return []
    const found = tablesOf(parse(text, `${node.name}: ${name}`)).flatMap((table) =>
      hostPortRules(table).flatMap((rule) => {
        const sandbox = podOf(rule)?.sandbox
        // Two pods of a node can have one port on different addresses.
        const own = rulesOf(table).filter(({ chain }) => chain === targetOf(rule))
        const addresses = [...new Set(own.map((one) => optionOf(one, '-d')))].sort().join()
        const [protocol, ports] = [optionOf(rule, '-p'), optionOf(rule, '--dports')]
        return sandbox === undefined ? [] : [{ sandbox, protocol, ports, key: `${protocol} ${addresses} ${ports}` }]
      }),
    )
    return found.map(({ sandbox, protocol, ports, key }, at) => ({
      sandbox,
      udpPorts: protocol === 'udp' ? ports.split(',').filter((port) => /^\d+$/.test(port)) : [],
      isInTheWay: found.slice(at + 1).some((later) => later.sandbox !== sandbox && later.key === key),
    }))
  })
}

function optionOf(rule: Rule, option: string): string {
  const words = wordsOf(rule)
  return words.includes(option) ? (words[words.indexOf(option) + 1] ?? '') : ''
}

/** The host ports of these sandboxes. portmap's shared chains stay: it may be adding a rule to them. */
export const hostPortsOfSandboxes = (ids: ReadonlySet<string>): Owner => ({
  finders: () => [
    (ruleset) =>
      staleHostPortRules(
        (id) => ids.has(id),
        ['cbr0', ...ciliumNetworks],
      )(ruleset).map((own) => ({
        ...own,
        chains: own.chains.filter((name) => hostPortChain.test(name)),
      })),
  ],
  ownsSet: noSet,
})
