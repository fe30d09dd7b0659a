/**
 * A pod that waits long for a restarting agent loses its sandbox: Cilium's plugin gives up after 30 s, and ours lets containerd reload
 * after 15 s. The kubelet tries again 10 to 15 s later. If the next wave has begun by then, the pod waits for a second restart.
 */
import type { KubePod } from '../../access/kube/facts.ts'
import { apiAskedMs } from '../../cluster/host/pace.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import type { TaskContext } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { firstFew } from '../../model/steps/finding.ts'
import { waitFor } from '../../model/steps/wait-for.ts'
import type { World } from '../../model/steps/world.ts'

/** A younger pod has lost no sandbox, and an older one waits for something else: node-program/internal/handover/held.go. */
const ageMs = { least: 15_000, most: 120_000 }
const patienceMs = 20_000

const withoutNetwork = ({ kube }: Facts): KubePod[] =>
  kube.pods.filter(({ ip, phase, terminating }) => ip === null && phase === 'Pending' && !terminating)

function hasWaited(facts: Facts, { node, startedMs }: KubePod): boolean {
  if (node === null || startedMs === null) return false
  const waitedMs = apiAskedMs(facts) + (facts.nodes[node]?.host.clockOffsetMs ?? 0) - startedMs
  return waitedMs >= ageMs.least && waitedMs <= ageMs.most
}

/** Gives the pods that have waited through the last wave a short time to start. It begins with the facts that were read last. */
export async function letWaitingPodsStart(world: World, task: TaskContext): Promise<void> {
  const known = await world.look([], [])
  const uids = new Set(withoutNetwork(known).flatMap((pod) => (hasWaited(known, pod) ? pod.uid : [])))
  if (uids.size === 0) return
  const untilMs = world.clock.nowMs() + patienceMs
  await waitFor(world, task, 'the pods that the last restart has delayed', async () => {
    const left = withoutNetwork(await world.look(['kube'], [])).filter(({ uid }) => uids.has(uid))
    return left.length === 0 || world.clock.nowMs() >= untilMs ? null : firstFew(left.map(namespacedName))
  })
}
