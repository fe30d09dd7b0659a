/** What the move uses of Cilium and Cilium does not promise is tried on the cluster: docs/design.md#what-is-tried */

import { FailedError } from '../../base/errors.ts'
import { linesOf } from '../../engine/gate-step.ts'
import { type Finding, isBlocking, type Operation, type TaskContext } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { withAccepted } from '../../model/steps/finding.ts'
import { together } from '../../model/steps/shared-reads.ts'
import { waitFor } from '../../model/steps/wait-for.ts'
import { mustAnswer, type World } from '../../model/steps/world.ts'
import { dryPackets } from './dry-run.ts'
import { routerOf } from './layout.ts'
import { tell } from './program.ts'
import { releaseSupportsSwitch } from './release-proof.ts'

async function tryOn(world: World, node: string, task: TaskContext): Promise<void> {
  const facts = await together(world, task).look(['kube'])
  const { nodes, services } = mustAnswer(facts.kube)
  const api = services.find(({ namespace, name }) => namespace === 'default' && name === 'kubernetes')
  const range = nodes.find(({ name }) => name === node)?.podCidr
  if (!range) throw new FailedError(`Kubernetes knows no pod range of ${node}`, { host: node })
  // Below the ports that clients get.
  const port = 10_000 + (Math.floor(world.clock.nowMs() / 100) % 20_000)
  const packets = dryPackets(facts, node, routerOf(range), port)
  const apiService = `${api?.clusterIp}:${api?.ports[0]?.port}`
  await tell(world, node, 'try-release', { apiService, packets }, task.remainingMs())
}

export const releaseTried: Operation<Facts, World, undefined, Record<never, never>> = {
  name: 'handover.release-tried',
  reads: [],
  diff: () => ({}),
  predict: (facts) => facts,
  fingerprint: () => null,
  render: () => ({
    summary:
      "write three entries into Cilium's connection table, read them back and delete them; dry-run Cilium's eBPF programs",
  }),
  apply: (world, target, _change, task) =>
    waitFor(world, task, `Cilium's agent on ${target}`, () => tryOn(world, target, task).then(() => null)),
  async verify(world, target) {
    const isOwn = (finding: Finding) => finding.target === target && isBlocking(finding)
    const facts = await world.look(['handover'], [target])
    if (facts.nodes[target]?.handover?.tried === undefined)
      throw new FailedError(`${target} has saved no result of the test of Cilium's release`, { host: target })
    const failed = releaseSupportsSwitch(facts)
      .map((one) => withAccepted(one, world.inventory.accept))
      .filter(isOwn)
    if (failed.length > 0)
      throw new FailedError(
        ['this release of Cilium does not support a move without pod restarts', ...linesOf(failed)].join('\n'),
        { host: target },
      )
  },
  undo: { notNeeded: "the test's result is deleted with the other files of the service cni-migrate-handover" },
}
