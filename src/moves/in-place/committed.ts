import { FailedError } from '../../base/errors.ts'
import { forwardJump } from '../../changes/cleanup/owners.ts'
import { ownedBy } from '../../changes/cleanup/purge.ts'
import { isActive, isComing } from '../../cluster/k3s/unit.ts'
import type { Operation } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { HopelessError, waitFor } from '../../model/steps/wait-for.ts'
import type { World } from '../../model/steps/world.ts'
import { handoverOf, withChangedHandover } from './facts.ts'
import { tell } from './program.ts'

const timeoutMs = 60_000

/** Its other rules may be those that an interrupted commit has left. */
const hasKubeRouter = ({ nodes }: Facts, name: string): boolean => {
  const node = nodes[name]
  return node !== undefined && ownedBy(node, forwardJump) !== null
}

/** In its mode nftables, kube-proxy has no such rule. */
const hasKubeProxy = ({ nodes }: Facts, name: string): boolean =>
  Object.values(nodes[name]?.netfilter.rulesets ?? {}).some((rules) => /^-A KUBE-SERVICES /m.test(rules ?? ''))

/** @throws HopelessError if K3s is not even starting */
function noK3s({ nodes }: Facts, name: string): string | null {
  const unit = nodes[name]?.unit
  if (unit === undefined || isActive(unit)) return null
  if (isComing(unit)) return `${unit.name} is starting`
  throw new HopelessError(`${unit.name} does not run on ${name}. On that node, read journalctl -u ${unit.name}`)
}

/**
 * From here on the node goes back to flannel only after a rollback, because flannel may be gone.
 * @param planned the facts before the move
 */
export const committed = (planned: Facts): Operation<Facts, World, undefined, { hadKubeRouter: boolean }> => ({
  name: 'handover.committed',
  reads: ['handover', 'iptables'],
  diff: (facts, target) =>
    handoverOf(facts, target)?.committed === false ? { hadKubeRouter: hasKubeRouter(facts, target) } : null,
  predict: (facts, target) => withChangedHandover(facts, target, { committed: true }),
  fingerprint: () => 'committed',
  render: () => ({
    summary: "check that Cilium's CNI files are in place, and tell the service cni-migrate-handover to stay on Cilium",
    notes: [
      'until the service cni-migrate-handover is removed, a tc filter on lo makes connections to port 6444 wait while K3s restarts',
      'until the service cni-migrate-handover is removed, the drop-in /etc/cni/net.d/cbr0/cni-migrate.conf makes containerd hold new pods, which pauses rollouts',
    ],
  }),
  async apply(world, target) {
    await tell(world, target, 'commit', {}, timeoutMs)
  },
  async verify(world, target) {
    if (!handoverOf(await world.look(['handover'], [target]), target)?.committed)
      throw new FailedError(`${target} has not recorded the commit`, { host: target })
  },
  undo: {
    how: "wait for flannel and kube-router, and tell flannel's IPAM the address of every pod",
    // The next undo switches to flannel, and its policies and Services must work by then.
    run: (world, target, { hadKubeRouter }, task) =>
      waitFor(world, task, `flannel and kube-router on ${target}`, async () => {
        const facts = await world.look(['unit', 'iptables'], [target])
        if (hadKubeRouter && !hasKubeRouter(facts, target))
          return noK3s(facts, target) ?? 'kube-router has not written its rules yet'
        if (hasKubeProxy(planned, target) && !hasKubeProxy(facts, target))
          return noK3s(facts, target) ?? 'kube-proxy has not written its rules yet'
        await tell(world, target, 'uncommit', {}, timeoutMs)
        return null
      }),
  },
})
