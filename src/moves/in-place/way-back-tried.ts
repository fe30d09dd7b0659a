/** The way back to flannel is tried before a pod depends on it (P37). */
import { FailedError } from '../../base/errors.ts'
import type { TaskContext } from '../../engine/model.ts'
import type { NodeFacts } from '../../model/facts/facts.ts'
import { firstFew } from '../../model/steps/finding.ts'
import { HopelessError, waitFor } from '../../model/steps/wait-for.ts'
import type { World } from '../../model/steps/world.ts'
import { closedForMs } from './facts.ts'
import { flannelRoutes, type Layout } from './layout.ts'
import { tell } from './program.ts'

const hopOf = (via: string | undefined, device: string | undefined): string =>
  [via && `via ${via}`, device && `dev ${device}`].filter(Boolean).join(' ')

/**
 * Says how flannel's routes on the node differ from those that the keeper would pin and restore. null: they do not.
 * A route that Cilium's agent has replaced tells nothing. Pure.
 */
export function unlikeFlannel({ network }: Pick<NodeFacts, 'network'>, layout: Layout): string | null {
  const inMain = network.routes.filter((route) => !route.includes(' table '))
  const present = Map.groupBy(inMain, (route) => route.split(' ')[0])
  const differing = flannelRoutes(layout).flatMap(({ to, via, device }) => {
    const hops = (present.get(to) ?? [])
      .filter((route) => !route.includes(' dev cilium_host'))
      .map((route) => hopOf(/ via (\S+)/.exec(route)?.[1], device && / dev (\S+)/.exec(route)?.[1]))
    return hops.length === 0 || hops.includes(hopOf(via, device)) ? [] : `${to} ${hops[0]}, not ${hopOf(via, device)}`
  })
  return differing.length === 0
    ? null
    : `flannel has other routes than a rollback would restore: ${firstFew(differing)}`
}

/** Each node must find the policies of its pods in kube-router's rules, as it will have to at a switch back. */
export async function tryWayBack(world: World, task: TaskContext): Promise<void> {
  const untried = new Set(world.nodes.names)
  async function unprotectedOn(node: string): Promise<string[]> {
    const { unprotected } = await tell(world, node, 'try-way-back', {}, 30_000)
    if (unprotected.length === 0) untried.delete(node)
    return unprotected.length === 0 ? [] : [`on ${node}, they lack those of ${firstFew(unprotected)}`]
  }
  const problem = async () => (await Promise.all([...untried].map(unprotectedOn))).flat().join('; ') || null
  try {
    await waitFor(world, { ...task, patienceMs: closedForMs }, "kube-router's rules to have every policy", problem)
  } catch (error) {
    if (!(error instanceof HopelessError)) throw error
    throw new FailedError(
      `a switch back to flannel would not be safe, so no node was switched. migrate ${error.message}`,
      {
        next: `Restart K3s on ${firstFew([...untried])}. If that does not help, see docs/rollback.md#the-way-back-is-tried-first`,
      },
      error,
    )
  }
}
