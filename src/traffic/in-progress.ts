/** What is going on in the whole cluster, and may clear whatever a check has found. Pure. */
import { policiesLoading } from '../changes/release/policy-maps.ts'
import { isRecent } from '../cluster/host/pace.ts'
import { clusterProblem } from '../cluster/k3s/cluster-health.ts'
import { isStopped } from '../cluster/k3s/unit.ts'
import { keepsCrashing } from '../cluster/pods/starting.ts'
import type { Facts, FamilyName } from '../model/facts/facts.ts'

export const inProgressReads: readonly FamilyName[] = ['kube', 'unit', 'etcd', 'endpoints']

/** After a start of K3s, its kubelet, kube-proxy and flannel catch up, and the API connects to nodes and extensions again. */
const catchUpMs = 90_000

function ciliumComing({ kube: { cilium } }: Facts): string | undefined {
  const { daemonSet, agents, operatorReady } = cilium
  const unready = agents.filter(({ ready }) => !ready)
  if (daemonSet === null || unready.some(keepsCrashing)) return undefined
  if (unready[0]) return `Cilium's agent on ${unready[0].node} is starting`
  const { desired, ready, updated, observed, generation, strategy } = daemonSet
  const isRolling = observed < generation || ready < desired || (updated < desired && strategy !== 'OnDelete')
  if (isRolling) return "Cilium's DaemonSet is starting its agents"
  return operatorReady === 0 ? "Cilium's operator is starting" : undefined
}

/** Nothing starts a K3s that has run since the boot, and was stopped. */
const isK3sDown = ({ nodes }: Facts): boolean =>
  Object.values(nodes).some(({ unit }) => isStopped(unit) && (unit.startedMs !== undefined || !unit.enabled))

/**
 * What is not healthy yet, and on its way there.
 * @param read the families that were just read. The endpoints of an earlier reading say nothing
 */
export function stillStarting(facts: Facts, read: readonly string[]): string | undefined {
  if (isK3sDown(facts)) return undefined
  const problem = clusterProblem(facts)
  if (problem !== null) return `K3s is coming back (${problem})`
  return ciliumComing(facts) ?? (read.includes('endpoints') ? policiesLoading(facts) : undefined)
}

/** The same, or a K3s that looks healthy and is still catching up. */
export function clusterInProgress(facts: Facts, read: readonly string[]): string | undefined {
  const fresh = Object.values(facts.nodes).find(({ name, unit }) => isRecent(facts, name, unit.startedMs, catchUpMs))
  return (
    stillStarting(facts, read) ?? (fresh && !isK3sDown(facts) ? `K3s has just started on ${fresh.name}` : undefined)
  )
}
