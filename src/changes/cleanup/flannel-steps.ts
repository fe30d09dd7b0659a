import { bind } from '../../engine/model.ts'
import type { StepTable } from '../../model/steps/declare.ts'
import { type ChangeBody, minutes, onEveryNode } from '../../model/steps/step.ts'
import { flannelAbsent, leftoversGone } from './flannel.ts'
import { guardedLinks, guardedRules } from './guarded-steps.ts'
import { netfilterPurged } from './purge.ts'

const flannelRules: ChangeBody = guardedRules({
  ...onEveryNode,
  title: "Remove flannel's rules and its port mappings",
  why: 'FLANNEL-POSTRTG would rewrite the source of packets, and old host port rules forward to pods that are gone.',
  operation: bind(netfilterPurged, () => ({ owner: 'flannel' as const })),
  undoneIn: 'guards',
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
    why: 'Old host port rules forward to pods that are gone.',
  },

  'flannel-files': guardedLinks({
    ...onEveryNode,
    title: "Remove flannel's interfaces, routes, leases and configuration files",
    why: "flannel's routes would swallow packets if its pod range is used again, and its leases name pods that are gone.",
    operation: bind(flannelAbsent, () => undefined),
    undoneIn: 'guards',
    risk: 'a pod that is still on flannel loses its network',
    checkedAgainBy: 'leftovers-gone',
    timeoutMs: minutes(2),
  }),

  'leftovers-gone': {
    kind: 'gate',
    title: 'Nothing of flannel and kube-router is left',
    why: 'The run reads every rule, interface, route and file again.',
    reads: ['netfilter', 'network', 'cni'],
    check: (facts) => leftoversGone(facts),
    timeoutMs: minutes(1),
  },
} satisfies StepTable
