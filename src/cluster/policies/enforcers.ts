import semver from 'semver'
import type { NodePolicy } from '../../access/kube/correction.ts'
import { type Move, parseMove } from '../../inventory/move.ts'
import { defaultPodCidr } from '../../inventory/schema.ts'
import { isInCidr } from '../../model/facts/cidr.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { isOnK3sRange } from '../cilium/kept-range.ts'
import { assumedForPolicies, matchesPodsByCidr, takesEverythingForWorld } from '../cilium/release-table.ts'
import { chartVersionOf } from '../cilium/standing.ts'
import { backendOf } from '../flannel/network.ts'
import { devicesOf, type Link } from '../values/devices.ts'
import { isOn } from '../values/paths.ts'
import { matchModesIn } from '../values/range-matching.ts'
import { type Peer, type SeenAs, seenByCilium } from './identities.ts'
import { apiServers } from './node-addresses.ts'

/*
 * Source: kube-router pkg/controllers/netpol/policy.go; Cilium pkg/labelsfilter/filter.go, pkg/policy/l4.go,
 * bpf/bpf_lxc.c.
 */

/**
 * How a program reads NetworkPolicies where Kubernetes leaves it open, and where it departs from Kubernetes
 * (docs/policies.md#differences).
 */
export interface Enforcer {
  /** A policy for both directions is one chain, used in both. */
  bothWays: boolean
  /** Of all ranges and exceptions in a rule, the narrowest one decides. Otherwise an exception is only for its own range. */
  narrowestDecides: boolean
  /** If no pod has a rule's port names, the rule opens all ports to its pods. */
  unknownPortOpens: boolean
  /** Rules for SCTP have an effect. */
  sctp: boolean
  /** Whether this range can match pods, or nodes, at all. */
  matches(what: 'pods' | 'nodes', cidr: string): boolean
  /** The addresses that stand for a peer. A range that has one of them has the peer. */
  seenAs: SeenAs
  /** Whether selectors see this label of a pod. */
  seesLabel(key: string): boolean
  /** Cilium's devices. Their addresses are the node's, and no longer those of other machines. */
  devicesOf?(node: NodeFacts): Link[]
  /** As if the NetworkPolicies that an earlier release has added were gone. */
  skipsCorrections?: true
  /** That release's corrections of Cilium's own kind, and the addresses of their entity `kube-apiserver`. */
  forNodes?: { policies: readonly NodePolicy[]; apiAddresses: readonly string[] }
}

/** kube-router 2.6.3-k3s1: pkg/controllers/netpol/policy.go, pkg/utils/ipset.go */
export const kubeRouter: Enforcer = {
  bothWays: true,
  narrowestDecides: true,
  unknownPortOpens: true,
  sctp: true,
  matches: () => true,
  seenAs: ({ address }) => [address],
  seesLabel: () => true,
}

/** Whether a range, or an exception, has this peer. */
export const inRange = ({ matches, seenAs }: Enforcer, peer: Peer, cidr: string): boolean =>
  (peer.role === 'other' || matches(peer.role === 'pod' ? 'pods' : 'nodes', cidr)) &&
  seenAs(peer).some((address) => isInCidr(address, cidr))

export interface CiliumSettings {
  version: string
  move: Move
  values: Readonly<Record<string, unknown>>
}

/** Cilium with these settings, on this cluster. */
export function ciliumOn(facts: Facts, { version, move, values }: CiliumSettings): Enforcer {
  const modes = matchModesIn(values).filter((mode) => mode !== 'pods' || matchesPodsByCidr(version))
  // `matchesCIDRWildcard` in Cilium's pkg/policy/types/selector.go
  const worldOnly = takesEverythingForWorld(version) && !modes.includes('pods')
  const isNative = values.routingMode ? values.routingMode === 'native' : backendOf(facts) === 'host-gw'
  const devices = (node: NodeFacts) => devicesOf(node, values)
  const { corrections: policies } = facts.kube.cilium
  return {
    bothWays: false,
    narrowestDecides: false,
    unknownPortOpens: false,
    sctp: isOn(values, 'sctp.enabled'),
    matches: (what, cidr) => modes.includes(what) && !(worldOnly && cidr.endsWith('/0')),
    seenAs: seenByCilium(facts, move, isNative, devices),
    seesLabel: labelFilter(typeof values.labels === 'string' ? values.labels : ''),
    devicesOf: devices,
    ...(policies && { forNodes: { policies, apiAddresses: apiServers(facts).map(({ address }) => address) } }),
  }
}

/** By Cilium's ConfigMap. Without one: its defaults. */
export function runningSettings(facts: Facts): CiliumSettings {
  const config = facts.kube.cilium.config ?? {}
  return {
    // Every check reads the DaemonSet. Argo CD leaves no release of helm, and a HelmChart with a packed chart names no version.
    version: semver.valid(facts.kube.cilium.daemonSet?.version ?? chartVersionOf(facts)) ?? assumedForPolicies,
    move: isOnK3sRange(facts) ? { kind: 'in-place' } : parseMove(config['cluster-pool-ipv4-cidr'] ?? defaultPodCidr),
    values: {
      policyCIDRMatchMode: config['policy-cidr-match-mode'],
      routingMode: config['routing-mode'],
      labels: config.labels,
      devices: config.devices,
      forceDeviceDetection: config['force-device-detection'] === 'true',
      sctp: { enabled: config['enable-sctp'] === 'true' },
    },
  }
}

export const ciliumOf = (facts: Facts): Enforcer => ciliumOn(facts, runningSettings(facts))

/** Cilium's own list: pkg/labelsfilter/filter.go in 1.18. With `!`: ignored. */
const defaultLabels = [
  'io\\.cilium\\.k8s\\.',
  'app\\.kubernetes\\.io',
  '!io\\.kubernetes',
  '!kubernetes\\.io',
  '!statefulset\\.kubernetes\\.io/pod-name',
  '!apps\\.kubernetes\\.io/pod-index',
  '!batch\\.kubernetes\\.io/job-completion-index',
  '!batch\\.kubernetes\\.io/controller-uid',
  '!.*beta\\.kubernetes\\.io',
  '!k8s\\.io',
  '!pod-template-generation',
  '!pod-template-hash',
  '!controller-revision-hash',
  '!controller-uid',
  '!annotation.*',
  '!etcd_node',
]

/**
 * Labels that become part of a pod's identity. Others select nothing.
 * @param added the chart's value `labels`: expressions between blanks. One without `!` excludes all labels that none matches
 */
function labelFilter(added: string): (key: string) => boolean {
  const own = added.split(' ').flatMap((one) => (one === '' ? [] : [one.replace(/^(k8s|any):/, '')]))
  const parse = (text: string) => ({ ignores: text.startsWith('!'), pattern: new RegExp(text.replace('!', ''), 'y') })
  const rules = [...defaultLabels, ...own].map(parse)
  const onlyListed = own.some((one) => !one.startsWith('!'))
  const known = new Map<string, boolean>()
  const isSeen = (key: string): boolean => {
    const lengths = (ignores: boolean) =>
      rules.flatMap((rule) => {
        rule.pattern.lastIndex = 0
        return rule.ignores === ignores && rule.pattern.test(key) ? [rule.pattern.lastIndex] : []
      })
    const [included, ignored] = [Math.max(0, ...lengths(false)), lengths(true)]
    return ignored.length === 0 ? !onlyListed || included > 0 : included > Math.min(...ignored)
  }
  return (key) => known.getOrInsertComputed(key, isSeen)
}
