/** The plan of the cluster in examples/home. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseDocument } from 'yaml'
import { loadInventory } from '../../src/inventory/load.ts'
import type { Facts } from '../../src/model/facts/facts.ts'
import { choose, planFrom } from '../../src/run/planning.ts'

function withCilium(settings: object = {}): string {
  const inventory = parseDocument(readFileSync('examples/home/inventory.yaml', 'utf8'))
  for (const [key, value] of Object.entries(settings)) inventory.setIn(['cilium', key], value)
  return inventory.toString()
}

/**
 * @param values those of a values file
 * @param policies added to the cluster's own
 * @param more.cilium in place of these keys of the inventory's `cilium`
 * @param more.inventory lines to add to the inventory
 * @param more.spoil changes the facts
 */
export async function homePlan(
  values?: object,
  policies: object[] = [],
  more: { cilium?: object; inventory?: string; spoil?: (facts: Facts) => void } = {},
) {
  const folder = mkdtempSync(join(tmpdir(), 'home-'))
  try {
    const put = (name: string, text: string) => writeFileSync(join(folder, name), text, { mode: 0o600 })
    put('values.yaml', JSON.stringify(values ?? {}))
    put(
      'inventory.yaml',
      withCilium(more.cilium) + (values ? '  valuesFile: values.yaml\n' : '') + (more.inventory ?? ''),
    )
    const inventory = loadInventory(join(folder, 'inventory.yaml'), { checkFiles: false })
    const facts = JSON.parse(readFileSync('examples/home/facts.json', 'utf8'))
    facts.kube.policies.push(...policies)
    more.spoil?.(facts)
    return planFrom(facts, inventory, await choose(inventory, undefined, {}))
  } finally {
    rmSync(folder, { recursive: true })
  }
}
