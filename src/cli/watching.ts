import { nodeFamilies } from '../collect/families.ts'
import { processInterrupts } from '../engine/operator.ts'
import type { Evidence, Series } from '../evidence/baseline/evidence.ts'
import { storedFlows, withFlows } from '../evidence/baseline/flows.ts'
import { gather } from '../evidence/baseline/gather.ts'
import type { Inventory } from '../inventory/schema.ts'
import type { Facts } from '../model/facts/facts.ts'
import { clusterFamilies } from '../model/facts/facts.ts'
import { watchLine } from '../report/watch-line.ts'
import { connect, systemClock } from '../run/connections.ts'
import { probeFamilies } from '../traffic/judge/paths.ts'
import type { CommonOptions } from './call.ts'
import type { WatchFlags } from './options.ts'
import { personAt } from './terminal.ts'

interface Purpose {
  /** The pairs of an earlier time. Without them, pairs are chosen. */
  again?: readonly Series[] | undefined
  /** Whether flows are recorded too, and for how long. */
  flows?: { forMs: number | undefined }
  /** As in `gather`. */
  isLight?: boolean
}

/**
 * Watches the cluster and shows the progress. Ctrl-C ends it early and keeps what was measured. A second Ctrl-C ends it
 * at once.
 */
export async function watch(
  inventory: Inventory,
  { json, terminal }: CommonOptions,
  flags: WatchFlags,
  { again = [], flows, isLight = false }: Purpose = {},
): Promise<{ evidence: Evidence; early: boolean }> {
  using interrupts = processInterrupts(process)
  const line = watchLine(process.stderr, terminal.live && process.stderr.isTTY, () => systemClock.nowMs())
  interrupts.stop.addEventListener('abort', () => {
    if (!json) line.ending()
  })
  await using cluster = connect(inventory, personAt(terminal), 'probe')
  const everything = [...nodeFamilies, ...clusterFamilies].filter(
    (family) => !['reachability', 'probed', 'writes'].includes(family),
  )
  const isProbe = (family: string) => [...probeFamilies, 'paths', 'traffic'].includes(family)
  const [probed, plain] = [everything.filter(isProbe), everything.filter((family) => !isProbe(family))]
  const recorded = await storedFlows(inventory)
  const watched = (recording?: Promise<unknown>) =>
    gather({
      cluster: inventory.cluster.name,
      nodes: cluster.nodes,
      kube: cluster.kube,
      clock: systemClock,
      async look(previous: Facts | null) {
        const families = previous === null ? plain : ['kube', 'sandboxes']
        const [facts] = await Promise.all([cluster.reader.read(families, 'all', previous), recording])
        return facts
      },
      probe: (facts) => cluster.reader.read(probed, [], facts),
      externalTargets: inventory.probes.externalTargets,
      again,
      isLight,
      flows: recorded?.flows ?? [],
      durationMs: flags.duration,
      intervalMs: flags.interval,
      interrupts,
      onProgress: (progress) => {
        if (!json) line.show(progress)
      },
    })
  try {
    const evidence = await (flows
      ? withFlows({ ...cluster, clock: systemClock }, { ...flows, watchMs: flags.duration }, watched)
      : watched())
    return { evidence, early: interrupts.stop.aborted }
  } finally {
    line.close()
  }
}
