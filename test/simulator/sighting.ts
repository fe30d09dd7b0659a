import { runningSandboxes } from './cluster/handover.ts'
import { policiesOf, selects, syncPolicies } from './cluster/kube-router.ts'
import { type End, isConnected, isEnforced } from './cluster/reach.ts'
import { type ClusterState, isReached, linkOf, podKey } from './cluster/state.ts'

/** What somebody sees who watches the pods all the time. */
export interface Sighting {
  /** By pod, of nodes that are switched on. A pod that has no sandbox has neither id nor address. */
  pods: Record<string, { boots: number; sandbox: string | null; ip: string | null }>
  /** Pods that a policy selects, and for which nothing enforces it. */
  open: string[]
  /** Pods of nodes that are on the network, which a pod of the first such node can't reach. Policies aside. */
  apart: string[]
}

export function sight(state: ClusterState): Sighting {
  const policies = policiesOf(state)
  const sighting: Sighting = { pods: {}, open: [], apart: [] }
  let first: End | undefined
  for (const node of Object.values(state.nodes).filter(({ powered }) => powered)) {
    syncPolicies(state, node)
    const links = node.links.map(({ name }) => name)
    const running = runningSandboxes(node).filter((one) => links.includes(linkOf(one)))
    for (const pod of state.pods.filter((one) => one.node === node.name && !one.hostNetwork)) {
      const key = podKey(pod)
      const sandbox = running.find((one) => one.pod === key)
      sighting.pods[key] = { boots: node.boots, sandbox: sandbox?.id ?? null, ip: sandbox?.ip ?? null }
      if (!sandbox) continue
      const end = { node, pod, sandbox }
      if (policies.some((policy) => selects(policy, pod)) && !isEnforced(state, end)) sighting.open.push(key)
      if (!isReached(node)) continue
      first ??= end
      if (!isConnected(first, end)) sighting.apart.push(key)
    }
  }
  return sighting
}
