import { bind } from '../../engine/model.ts'
import type { StepTable } from '../steps/declare.ts'
import { type ChangeBody, minutes, onEveryNode } from '../steps/step.ts'
import { flannelAbsent, leftoversGone } from './flannel.ts'
import { guardedLinks, guardedRules } from './guarded-steps.ts'
import { netfilterPurged } from './purge.ts'

const flannelRules: ChangeBody = guardedRules({
  ...onEveryNode,
  title: "Remove flannel's rules and its port mappings",
  why: 'FLANNEL-POSTRTG would rewrite the source of packets, and old host ports forward to pods that are gone.',
  operation: bind(netfilterPurged, () => ({ owner: 'flannel' as const })),
  risk: 'none for pods on Cilium',
  checkedAgainBy: 'leftovers-gone',
  timeoutMs: minutes(2),
})

export const flannelSteps = {
  'flannel-rules': flannelRules,

  /** When flannel's rules were removed before its pods moved: port mappings become stale only afterwards. */
  'hostport-rules': {
    ...flannelRules,
    title: "Remove port mappings of flannel's pods",
    why: 'Old host ports forward to pods that are gone.',
  },

  'flannel-files': guardedLinks({
    ...onEveryNode,
    title: "Remove flannel's interfaces, routes, leases and configuration files",
    why: 'They would swallow packets if the range is used again, and they name pods that are gone.',
    operation: bind(flannelAbsent, () => undefined),
    risk: 'a pod that is still on flannel loses its network',
    checkedAgainBy: 'leftovers-gone',
    timeoutMs: minutes(2),
  }),

  'leftovers-gone': {
    kind: 'gate',
    title: 'Nothing of flannel and kube-router is left',
    why: 'Every rule, interface, route and file is listed again.',
    reads: ['netfilter', 'network', 'cni'],
    check: (facts) => leftoversGone(facts),
    timeoutMs: minutes(1),
  },
} satisfies StepTable
