/** What flannel leaves on the nodes, removed and proved to be gone. */
import { bind } from '../../engine/model.ts'
import { guardedLinks, guardedRules } from '../guard/steps.ts'
import { netfilterPurged } from '../netfilter/purge.ts'
import { all, type Change, type Gate, minutes } from '../steps/step.ts'
import { flannelAbsent, leftoversGone } from './leftovers.ts'

export const removeFlannelRules = guardedRules({
  kind: 'change',
  id: 'flannel-rules',
  title: "Remove flannel's rules and its port mappings",
  why: 'FLANNEL-POSTRTG would rewrite the source of packets, and old host ports lead to pods that are gone.',
  operation: bind(netfilterPurged, () => ({ owner: 'flannel' as const })),
  targets: all,
  order: 'parallel',
  risk: 'none for pods on Cilium',
  checkedAgainBy: 'leftovers-gone',
  timeoutMs: minutes(2),
})

/** When flannel's rules were removed before its pods moved: port mappings become stale only afterwards. */
export const removePortMappings: Change = {
  ...removeFlannelRules,
  id: 'hostport-rules',
  title: "Remove port mappings of flannel's pods",
  why: 'Old host ports lead to pods that are gone.',
}

export const removeFlannel = guardedLinks({
  kind: 'change',
  id: 'flannel-files',
  title: "Remove flannel's links, routes, leases and configuration files",
  why: 'They would swallow packets if the range is used again, and they name pods that are gone.',
  operation: bind(flannelAbsent, () => undefined),
  targets: all,
  order: 'parallel',
  risk: 'a pod that is still on flannel loses its network',
  checkedAgainBy: 'leftovers-gone',
  timeoutMs: minutes(2),
})

export const nothingOfFlannelLeft: Gate = {
  kind: 'gate',
  id: 'leftovers-gone',
  title: 'Nothing of flannel and kube-router is left',
  why: 'Every rule, link, route and file is listed again.',
  reads: ['netfilter', 'network', 'cni'],
  check: (facts) => leftoversGone(facts),
  timeoutMs: minutes(1),
}
