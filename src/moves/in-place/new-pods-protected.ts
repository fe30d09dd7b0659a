/**
 * Cilium protects a pod from its first packet, and kube-router only after its next sync. So a pod that has just started would lose
 * its policies at a switch to flannel. After the commit that is likely: the restarts of K3s have held new pods back, and keep the
 * nodes busy.
 */
import { nullIfFailed } from '../../base/errors.ts'
import { within } from '../../base/within.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { kubeRouterEnforces } from '../../cluster/policies/checks.ts'
import { policiesOf } from '../../cluster/policies/verdict.ts'
import type { TaskContext } from '../../engine/model.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { firstFew } from '../../model/steps/finding.ts'
import type { World } from '../../model/steps/world.ts'

/** Some clusters always have a pod that starts. */
const patienceMs = 30_000
const lookEveryMs = 500

const addressesWithRules = ({ netfilter }: NodeFacts): Set<string | undefined> =>
  new Set(
    Object.values(netfilter.rulesets).flatMap((rules) =>
      [...(rules ?? '').matchAll(/^-A KUBE-ROUTER-FORWARD -d (\S+)\/\d+ /gm)].map(([, address]) => address),
    ),
  )

/** The pods of these nodes that have policies, and for which kube-router has no rules yet. Pure. */
export function podsWithoutRules({ kube, nodes }: Facts, names: readonly string[]): string[] {
  const enforcing = names.flatMap((name) => nodes[name] ?? []).filter(kubeRouterEnforces)
  return enforcing.flatMap((node) => {
    const known = addressesWithRules(node)
    const startsPods = kube.cilium.agents.some((agent) => agent.node === node.name && agent.ready)
    return kube.pods
      .filter((pod) => pod.node === node.name && !pod.terminating && ['Pending', 'Running'].includes(pod.phase))
      .filter(({ ip }) => (ip === null ? startsPods : !known.has(ip)))
      .filter((pod) => (['Ingress', 'Egress'] as const).some((way) => policiesOf(kube.policies, pod, way).length > 0))
      .map(namespacedName)
  })
}

/** It goes by the last look at the cluster, so it never delays a switch back in the trial. What can't be read ends the wait. */
export async function untilNewPodsProtected(world: World, task: TaskContext): Promise<void> {
  const seen = await world.look([], [])
  const names = world.nodes.names.filter((name) => {
    const handover = seen.nodes[name]?.handover
    return !task.down?.includes(name) && handover?.uncommitted && handover.network !== 'flannel'
  })
  if (names.length === 0 || !seen.kube.reachable || seen.kube.policies.length === 0) return
  const { clock } = world
  const untilMs = clock.nowMs() + patienceMs
  let pods: string[] = []
  while (clock.nowMs() < untilMs) {
    const facts = await within(
      clock,
      untilMs - clock.nowMs(),
      world.look(['kube', 'iptables'], names).catch(nullIfFailed),
    )
    if (!facts?.kube.reachable) break
    pods = podsWithoutRules(facts, names)
    if (pods.length === 0) return
    task.say(`waiting for kube-router to protect ${firstFew(pods)}`)
    await clock.sleep(lookEveryMs, task.signal)
  }
  if (pods.length > 0)
    await task.note(
      `unprotected at ${clock.nowMs()}`,
      `kube-router had no rules yet for ${firstFew(pods)}. On flannel, their policies apply from its next sync`,
    )
}
