import { isDeepStrictEqual } from 'node:util'
import { z } from 'zod'
import type { PlanFile } from '../../engine/plan-file.ts'
import type { RunFiles } from '../../engine/run-store.ts'
import { blurred } from '../../inventory/digest.ts'
import type { OpenedInventory } from '../../inventory/load.ts'
import { withPodCidr } from '../../inventory/move.ts'
import { type Inventory, inventorySchema } from '../../inventory/schema.ts'
import { parsedYaml } from '../../model/facts/secrets.ts'
import { isInPlace } from '../../moves/checkpoints.ts'
import { keptApproved } from '../inventory-edits.ts'
import { chartOfRun, keptValues, releaseOfPlan } from '../kept-files.ts'

type Settings = Pick<Inventory, 'lifeboat' | 'canary' | 'probes' | 'cilium'>

const { shape } = inventorySchema
const approvedSchema = z.object({
  lifeboat: z.string(),
  canary: z.string(),
  probes: shape.probes,
  cilium: z.object(shape.cilium.omit({ chart: true, valuesFile: true }).shape),
})

/** Up to 0.17.2, a run kept its settings with blurred values. Earlier ones have only their plan, which is enough for a move in place. */
export function settingsWithoutCopy(
  opened: OpenedInventory,
  today: Inventory,
  run: RunFiles,
  file: PlanFile,
): Settings | null {
  const release = releaseOfPlan(file.plan)
  const installed = Object(parsedYaml(release?.values ?? ''))
  const ofPlan = isInPlace(file.plan) && {
    ...today,
    cilium: {
      version: release?.version,
      podCidr: 'keep',
      tunnelPort: installed.tunnelPort,
      // The operator's machine is read only for its helm.
      ...(Object(file.facts).operator !== undefined && { install: 'helm' }),
    },
  }
  const { data: kept } = approvedSchema.safeParse(keptApproved(run) ?? ofPlan)
  if (kept === undefined) return null
  const values = Object.entries(kept.cilium.values).flatMap(([key, mark]) => {
    const written = today.cilium.values[key]
    const value = written !== undefined && isDeepStrictEqual(blurred(written), mark) ? written : installed[key]
    return value === undefined ? [] : [[key, value]]
  })
  const wanted = keptValues(run)
  const named = release && ('repo' in release.chart ? release.chart : { path: Object(opened.named.chart).path ?? '' })
  const cilium = {
    ...kept.cilium,
    ...withPodCidr(kept.cilium.podCidr),
    values: Object.fromEntries(values),
    chart: chartOfRun(named ?? opened.named.chart, run, file.plan),
    ...(wanted && { wanted }),
  }
  return { ...kept, cilium }
}
