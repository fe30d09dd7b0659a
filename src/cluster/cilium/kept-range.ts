/**
 * With `cilium.podCidr: keep`, Cilium takes over K3s' pod range and the name of flannel's CNI network. Then neither an
 * address nor the name cbr0 tells whose a pod, a file or a rule is.
 */

import { parseYaml } from '../../base/yaml-text.ts'
import { sha256 } from '../../engine/json.ts'
import type { Move } from '../../inventory/move.ts'
import { isInCidr } from '../../model/facts/cidr.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { flannelBridge, flannelNetwork } from '../flannel/names.ts'
import { ipv6PodRange } from '../flannel/network.ts'
import type { Sandbox } from '../pods/containerd.ts'

/** K3s' cluster-cidr; of two, the first. Only servers have the flag. */
export function k3sPodRange({ nodes }: Pick<Facts, 'nodes'>): string {
  const server = Object.values(nodes).find(({ unit }) => unit.role === 'server')
  return server?.k3s.flags['cluster-cidr']?.value.split(',')[0] ?? '10.42.0.0/16'
}

/** Whether the installed Cilium gives pods addresses from the ranges that K3s gave to the nodes. */
export function isOnK3sRange({ kube: { cilium } }: Pick<Facts, 'kube'>): boolean {
  if (cilium.config?.ipam !== undefined) return cilium.config.ipam === 'kubernetes'
  const values = parseYaml(cilium.chart?.values ?? '') as { ipam?: { mode?: unknown } } | null
  return values?.ipam?.mode === 'kubernetes'
}

/** Whether a node has its range from K3s in Cilium too. It keeps that range, also if the release loses `ipam.mode`. */
export const hasK3sNodeRanges = ({ kube }: Pick<Facts, 'kube'>): boolean =>
  kube.nodes.some(({ name, podCidr }) =>
    kube.cilium.nodes.some((one) => one.name === name && one.podCidrs.some((range) => range === podCidr)),
  )

/** The pool of an installed Cilium that has one; of several, the first. */
export const installedPool = (facts: Pick<Facts, 'kube'>): string | undefined =>
  isOnK3sRange(facts) ? undefined : facts.kube.cilium.config?.['cluster-pool-ipv4-cidr']?.split(' ')[0]

/** The range of Cilium's pods. In place it is the one that pods have today: K3s', unless Cilium runs with its own. */
export const ciliumPodRange = (facts: Pick<Facts, 'nodes' | 'kube'>, move: Move): string =>
  move.kind === 'in-place' ? (installedPool(facts) ?? k3sPodRange(facts)) : move.podCidr

/** The same for each address family. Only a move in place takes dual-stack. */
export const ciliumPodRanges = (facts: Pick<Facts, 'nodes' | 'kube'>, move: Move): string[] =>
  [ciliumPodRange(facts, move), move.kind === 'in-place' ? (ipv6PodRange(facts) ?? []) : []].flat()

/** The name that Cilium's plugin gives to the node's end of a sandbox's veth pair: pkg/datapath/connector/add.go */
export const ciliumLinkOf = (sandboxId: string): string => `lxc${sha256(`${sandboxId}:eth0`).slice(0, 12)}`

type Link = NodeFacts['network']['links'][number]

/** flannel's ends of veth pairs keep their names when their bridge is deleted. */
const isFlannelsVeth = ({ kind, name, master }: Link): boolean =>
  kind === 'veth' && name.startsWith('veth') && (master === flannelBridge || master === null)

/** A sandbox's interface on its node, if Cilium has made or adopted it. */
export function ciliumLink({ network }: NodeFacts, sandboxId: string): Link | undefined {
  const wanted = ciliumLinkOf(sandboxId)
  return network.links.find(({ name }) => name === wanted)
}

/**
 * The network of a sandbox that has a network namespace. With `keep` this needs the facts `network` and `handover`.
 * @returns null: it has no interface on either, because it started after the interfaces were read
 */
export function networkOf(node: NodeFacts, { id, ip }: Sandbox, move: Move): 'cilium' | 'flannel' | null {
  if (move.kind === 'restart') return isInCidr(ip, move.podCidr) ? 'cilium' : 'flannel'
  const link = ciliumLink(node, id)
  // Until the commit it is also a port of flannel's bridge, and the node's switch decides.
  if (link) return link.master === null || node.handover?.network === 'cilium' ? 'cilium' : 'flannel'
  return node.network.links.some(isFlannelsVeth) ? 'flannel' : null
}

/** Whether a CNI configuration of Cilium has the name of flannel's network. */
export const ciliumHasFlannelsName = ({ cni }: NodeFacts): boolean =>
  Object.values(cni.files).some(({ text }) => text?.includes(`"${flannelNetwork}"`) && text.includes('"cilium-cni"'))
