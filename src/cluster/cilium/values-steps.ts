import { bind, CLUSTER } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../facts/facts.ts'
import { type Change, minutes } from '../steps/step.ts'
import { ciliumAgentsWayBack } from './agents-restarted.ts'
import { plannedChart } from './installers.ts'
import { withoutRollout } from './routing-values.ts'
import { ciliumValuesSet, type ReleaseRef } from './values-set.ts'

/** The release with its present values. */
export function presentRelease({ cilium }: Inventory, facts: Facts): { release: ReleaseRef; before: string } {
  const { chart } = facts.kube.cilium
  const release = {
    install: cilium.install,
    chart: plannedChart(cilium.chart),
    version: chart?.version ?? cilium.version,
  }
  return { release, before: chart?.values ?? '' }
}

const onCluster = { kind: 'change', targets: () => [CLUSTER], order: 'serial' } as const

/**
 * The steps around a restart of the agents with new values: `values` changes the release without a restart, and `strategy` comes after
 * the restart. `wayBack` comes first, so that a rollback ends with it.
 */
export function valuesSteps(
  { release, before, after }: { release: ReleaseRef; before: string; after: string },
  text: { wayBack: Pick<Change, 'title' | 'why'>; values: Pick<Change, 'id' | 'why' | 'risk'> },
): Record<'wayBack' | 'values' | 'strategy', Change> {
  return {
    wayBack: {
      ...onCluster,
      id: 'agents-way-back',
      ...text.wayBack,
      operation: bind(ciliumAgentsWayBack(release, before), () => undefined),
      risk: 'none: nothing happens now',
      timeoutMs: minutes(10),
    },
    values: {
      ...onCluster,
      ...text.values,
      title: "Change the release's values without restarting its agents",
      operation: bind(ciliumValuesSet, () => ({
        ...release,
        values: withoutRollout(after),
        back: withoutRollout(before),
      })),
      timeoutMs: minutes(5),
    },
    strategy: {
      ...onCluster,
      id: 'strategy',
      title: "Restore the update strategy of the agents' DaemonSet",
      why: 'Later upgrades of Cilium roll out as before. No agent restarts now, because all are up to date.',
      operation: bind(ciliumValuesSet, () => ({ ...release, values: after, back: withoutRollout(after) })),
      risk: 'none',
      timeoutMs: minutes(5),
    },
  }
}
