/**
 * portmap finds a sandbox's rule by the name of its network. A pod that moves is deleted under the other network's name, so its
 * rule stays, and stands before the rule of its new sandbox.
 */

import { type HostPort, hostPortsOf, hostPortsOfSandboxes } from '../../changes/cleanup/owners.ts'
import { purge } from '../../changes/cleanup/purge.ts'
import type { Sandbox } from '../../cluster/pods/containerd.ts'
import { allEnded } from '../../engine/all-ended.ts'
import type { TaskContext } from '../../engine/model.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import type { World } from '../../model/steps/world.ts'

const lookEveryMs = 200
/** Kubernetes' default grace period, and time for a new sandbox. A pod may never get one. */
const patienceMs = 40_000

/**
 * Removes each old rule as soon as the pod's new one is there. Not before: a pod serves during its grace period.
 * @param facts of now, with the node's rules and sandboxes
 * @param stopping the sandboxes that `work` stops
 */
export async function withHostPortsUpdated(
  world: World,
  target: string,
  facts: Facts,
  stopping: readonly Sandbox[],
  task: TaskContext,
  work: () => Promise<void>,
): Promise<void> {
  const node = facts.nodes[target]
  const staying = node?.sandboxes?.filter(({ id, ready }) => ready && !stopping.some((one) => one.id === id)) ?? []
  // Also those that were stopped just before a resume.
  const isOld = ({ sandbox }: HostPort) => !staying.some(({ id }) => id === sandbox)
  const old = new Set((node ? hostPortsOf(node) : []).filter(isOld).map(({ sandbox }) => sandbox))
  if (old.size === 0) return await work()

  let untilMs = Number.POSITIVE_INFINITY
  const follow = async () => {
    while (!task.signal.aborted) {
      const isLast = world.clock.nowMs() >= untilMs
      // Sandboxes take long to read, and a new rule shows that the old sandbox has stopped.
      const now = (await world.look(isLast ? ['netfilter', 'sandboxes'] : ['netfilter'], [target])).nodes[target]
      const left = (now ? hostPortsOf(now) : []).filter(({ sandbox }) => old.has(sandbox))
      if (now === undefined || left.length === 0) return
      const due = left.filter((rule) => rule.isInTheWay || (isLast && hasStopped(now, rule)))
      await remove(world, now, due, task)
      if (isLast) return
      if (Number.isFinite(untilMs)) task.say('waiting for host ports to forward to the new sandboxes')
      await world.clock.sleep(lookEveryMs, task.signal)
    }
  }
  const working = work().then(
    () => {
      untilMs = world.clock.nowMs() + patienceMs
    },
    (error: unknown) => {
      untilMs = 0
      throw error
    },
  )
  await allEnded([working, follow()])
}

const hasStopped = ({ sandboxes }: NodeFacts, { sandbox }: HostPort) =>
  sandboxes?.every(({ id, ready }) => id !== sandbox || !ready)

/** A run that was killed just after the node's last pod had moved leaves such a rule. */
export const hasRuleInTheWay = (node: NodeFacts | undefined): boolean =>
  node !== undefined && hostPortsOf(node).some((rule) => rule.isInTheWay && hasStopped(node, rule))

async function remove(world: World, node: NodeFacts, rules: readonly HostPort[], task: TaskContext): Promise<void> {
  const ids = new Set(rules.map(({ sandbox }) => sandbox))
  if (ids.size > 0) await purge(world, node.name, hostPortsOfSandboxes(ids), task, node)
  // A flow of UDP keeps its first destination for as long as it sends. conntrack exits with 1 when there is no such flow.
  for (const port of new Set(rules.flatMap(({ udpPorts }) => udpPorts))) {
    const argv = ['conntrack', '-D', '-p', 'udp', '--orig-port-dst', port, '--dst-nat'] as const
    await world.nodes.get(node.name).run({ argv, mode: 'write', timeoutMs: 30_000 })
  }
}
