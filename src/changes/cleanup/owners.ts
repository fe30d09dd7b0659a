import { ciliumLink } from '../../cluster/cilium/kept-range.ts'
import { ciliumRules, isCiliumSet } from '../../cluster/cilium/rules.ts'
import { flannelNetwork } from '../../cluster/flannel/names.ts'
import { flannelRules } from '../../cluster/flannel/rules.ts'
import { ciliumNetworks } from '../../cluster/host/cni-files.ts'
import { rulesetNames } from '../../cluster/netfilter/facts.ts'
import type { IpSet } from '../../cluster/netfilter/ipset.ts'
import { kubeProxyRules } from '../../cluster/netfilter/kube-proxy.ts'
import { isKubeRouterSet, kubeRouterJump, kubeRouterRules } from '../../cluster/netfilter/kube-router.ts'
import type { RuleFinder } from '../../cluster/netfilter/removal.ts'
import {
  chainNames,
  commentOf,
  optionOf,
  parse,
  type Rule,
  type Table,
  targetOf,
  wordsOf,
} from '../../cluster/netfilter/ruleset.ts'
import type { NodeFacts } from '../../model/facts/facts.ts'
import { admitChainRules } from './admit-chain.ts'
import { egressChainRules } from './egress-chain.ts'

/** `cni-migrate`: what migrate itself adds for the time of a run. */
export type OwnerName = 'kube-router' | 'kube-proxy' | 'flannel' | 'cilium' | 'portmap' | 'cni-migrate'

/** Someone whose rules and ipsets can be removed. */
export interface Owner {
  finders(node: NodeFacts): RuleFinder[]
  ownsSet(set: IpSet): boolean
  /** To find its rules, the node's sandboxes and interfaces are needed too. */
  dependsOnPods?: true
}

/** Names of CNI networks that use portmap: flannel's, and those in Cilium's configurations. */
export const anyNetwork = [flannelNetwork, ...ciliumNetworks]
const noSet = (): boolean => false

export const owners: Readonly<Record<OwnerName, Owner>> = {
  // What migrate adds to its rules goes with them.
  'kube-router': { finders: () => [kubeRouterRules, admitChainRules], ownsSet: isKubeRouterSet },
  // In iptables mode it has no sets.
  'kube-proxy': { finders: () => [kubeProxyRules], ownsSet: noSet },
  cilium: { finders: () => [ciliumRules], ownsSet: isCiliumSet },
  portmap: { finders: () => [staleHostPortRules(() => true, anyNetwork)], ownsSet: noSet },
  'cni-migrate': { finders: () => [egressChainRules], ownsSet: noSet },
  flannel: {
    finders: (node) => [
      flannelRules(node.k3s.flags['cluster-cidr']?.value ?? '10.42.0.0/16'),
      staleHostPortRules(goneFromFlannel(node)),
    ],
    ownsSet: noSet,
    dependsOnPods: true,
  },
}

/** The rule that takes the pods' packets through kube-router's chains. The node's own don't pass it. */
export const forwardJump: Owner = { finders: () => [kubeRouterJump], ownsSet: noSet }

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
      return [staleHostPortRules(isGone && ((id) => known.has(id) && isGone(id)), anyNetwork)]
    },
    ownsSet: noSet,
    dependsOnPods: true,
  }
}

/** Whether a sandbox no longer runs; null: containerd did not list the sandboxes. */
function goneSandboxes({ sandboxes }: NodeFacts): ((id: string) => boolean) | null {
  if (sandboxes === null) return null
  const ready = new Set(sandboxes.filter((sandbox) => sandbox.ready).map((sandbox) => sandbox.id))
  return (id) => !ready.has(id)
}

/**
 * A Cilium that kept the pod range also names its rules cbr0. A pod that is starting has them before its sandbox is ready,
 * but after its interface exists. Rules are read before interfaces, so no such rule counts as stale.
 */
function goneFromFlannel(node: NodeFacts): ((id: string) => boolean) | null {
  const isGone = goneSandboxes(node)
  return isGone && ((id) => isGone(id) && ciliumLink(node, id) === undefined)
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
  table.rules.filter((rule) => rule.chain === 'CNI-HOSTPORT-DNAT' && hostPortChain.test(targetOf(rule) ?? ''))

/** The CNI network and the sandbox to which a host port belongs. */
function podOf(rule: Rule): { network: string; sandbox: string } | null {
  const [, network, sandbox] = hostPortComment.exec(commentOf(rule) ?? '') ?? []
  return network === undefined || sandbox === undefined ? null : { network, sandbox }
}

/**
 * Host port rules of pods that no longer exist. They send traffic nowhere, and come before the rules of running pods.
 * If no others are left, portmap's shared chains are included.
 * @param isGone whether a sandbox no longer runs. null: not known, so nothing is found
 * @param networks names of CNI networks.
 */
export const staleHostPortRules =
  (isGone: ((sandbox: string) => boolean) | null, networks: readonly string[] = [flannelNetwork]): RuleFinder =>
  (ruleset) => {
    if (isGone === null) return []
    return ruleset
      .filter((table) => table.name === 'nat')
      .map((table) => {
        const all = hostPortRules(table)
        const stale = all.filter((rule) => {
          const pod = podOf(rule)
          return pod !== null && networks.includes(pod.network) && isGone(pod.sandbox)
        })
        const kept = new Set(all.filter((rule) => !stale.includes(rule)).map(targetOf))
        const ownChains = new Set(stale.map((rule) => targetOf(rule) ?? '').filter((chain) => !kept.has(chain)))
        const isShared = table.rules.some(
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
    const found = parse(text, `${node.name}: ${name}`).flatMap((table) =>
      hostPortRules(table).flatMap((rule) => {
        const sandbox = podOf(rule)?.sandbox
        // Two pods of a node can have one port on different addresses.
        const own = table.rules.filter(({ chain }) => chain === targetOf(rule))
        const addresses = [...new Set(own.map((one) => optionOf(one, '-d') ?? ''))].sort().join()
        const [protocol, ports] = [optionOf(rule, '-p'), optionOf(rule, '--dports') ?? '']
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

/** The host ports of these sandboxes. portmap's shared chains stay: it may be adding a rule to them. */
export function hostPortsOfSandboxes(ids: ReadonlySet<string>): Owner {
  const stale = staleHostPortRules((id) => ids.has(id), anyNetwork)
  const find: RuleFinder = (ruleset) =>
    stale(ruleset).map((own) => ({ ...own, chains: own.chains.filter((name) => hostPortChain.test(name)) }))
  return { finders: () => [find], ownsSet: noSet }
}
