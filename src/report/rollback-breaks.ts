/** What the way to flannel interrupts because it skips the stages. It goes by the values that Cilium runs with. Pure. */

import { duration } from '../base/duration.ts'
import { type Goal, isIn, type Placed, restartsAgents } from '../rollback/rounds/goal.ts'
import type { Outlook } from '../rollback/rounds/look.ts'

/** By the entry of Cilium's ConfigMap with which only Cilium knows these connections, so that the kernel can't continue them. */
const knownOnlyToCilium = [
  ['kube-proxy-replacement', 'true', 'open connections from outside the cluster to Services and host ports'],
  ['enable-bpf-masquerade', 'true', 'open connections of pods to nodes and to the outside'],
  ['routing-mode', 'native', 'open connections from outside the cluster or from a node to a pod on another node'],
] as const

/** Cilium's removal, and the restarts of K3s that follow it. */
const untilServiceLbMs = 180_000
const untilMetalLbMs = 2_000

/** @param steps those that the rollback would undo */
export function breaksAtSwitch(
  { goal, outlook }: { goal: Goal; outlook: Outlook | null },
  steps: readonly Placed[],
): string[] {
  const hasStages = goal.steps.some(restartsAgents)
  if (outlook === null || !steps.some(isIn('switch'))) return []
  const config = outlook.observed.kube?.cilium.config
  const ended = knownOnlyToCilium.filter(([key, value]) => (config ? config[key] === value : hasStages))
  const addresses = steps
    .filter(isIn('addresses', 'pool'))
    .map((step) =>
      step.place === 'pool'
        ? `LoadBalancer Services, until ServiceLB is back: ${duration(untilServiceLbMs)}`
        : `LoadBalancer addresses, for clients that must ask with ARP: ${duration(untilMetalLbMs)}`,
    )
  return [...ended.map(([, , what]) => `${what} break`), ...addresses]
}
