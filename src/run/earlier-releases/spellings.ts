import { isEarlierRelease } from '../../engine/formats.ts'
import type { PlanFile } from '../../engine/plan-file.ts'
import { type Leaf, withLeaves } from '../../inventory/marks.ts'
import type { Inventory } from '../../inventory/schema.ts'
import { parsedYaml } from '../../model/facts/secrets.ts'

/** Every set of Helm values in a plan or its facts. */
function valueSetsIn(value: unknown, key = ''): unknown[] {
  if (typeof value === 'string') return key === 'values' || key === 'back' ? [parsedYaml(value)] : []
  if (typeof value !== 'object' || value === null || key === 'nodes') return []
  return Object.entries(value).flatMap(([name, one]) => valueSetsIn(one, name))
}

/** The inventory for a plan of an earlier release, which may have hidden other Helm values, and with other marks. */
export function withSpellingsOf({ plan, facts }: PlanFile, inventory: Inventory): Inventory {
  if (!isEarlierRelease(plan.toolVersion)) return inventory
  const spellings = new Map<string, Set<Leaf>>()
  // Its keys are whole places. Values that repeat a default are in no other set.
  const defaults: unknown = Object(facts).chart?.keys?.defaults
  for (const values of [defaults, ...valueSetsIn([plan.steps, facts])])
    withLeaves(values, (leaf, { place }) => spellings.getOrInsertComputed(place, () => new Set()).add(leaf))
  return { ...inventory, spellings }
}
