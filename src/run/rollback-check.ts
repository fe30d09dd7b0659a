import { BlockedError } from '../base/errors.ts'
import type { Facts } from '../cluster/facts/facts.ts'
import { hasRunFlannel } from '../cluster/flannel/network.ts'
import { ciliumInstalled, isUninstalledByUndo } from '../cluster/release/installed.ts'
import type { Plan } from '../engine/model.ts'
import type { RollbackStep } from '../engine/rollback.ts'

/** Whether undoing these steps uninstalls Cilium. */
export const removesCilium = (plan: Plan, steps: readonly RollbackStep[]): boolean =>
  steps.some(
    ({ stepId, intents }) =>
      plan.steps.find((step) => step.stepId === stepId)?.operation === ciliumInstalled.name &&
      intents.some(({ change }) => isUninstalledByUndo(change)),
  )

/**
 * For a rollback that removes Cilium. A node that the run does not know would keep Cilium's configuration, and lose Cilium.
 * One that joined with flannel, and has no agent, stays as it is.
 * @throws BlockedError with the nodes that joined since
 */
export function refuseNewNodes({ kube }: Facts, known: readonly { name: string }[]): void {
  const hasAgent = (name: string) => kube.cilium.agents.some(({ node }) => node === name)
  const names = kube.nodes
    .filter((node) => !hasRunFlannel(node) || hasAgent(node.name))
    .map(({ name }) => name)
    .filter((name) => !known.some((node) => node.name === name))
  const [first] = names
  if (first === undefined) return
  throw new BlockedError(
    `${names.join(', ')} joined the cluster after this run, and a rollback would leave it without a network`,
    {
      next: `Take it out of the cluster first: kubectl drain ${first} --ignore-daemonsets, on ${first} k3s-uninstall.sh (on an agent k3s-agent-uninstall.sh), then kubectl delete node ${first}. Install K3s there again after the rollback`,
    },
  )
}
