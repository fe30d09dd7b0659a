/** What can still be used of an inventory with mistakes. Pure. */
import { unlessThrown } from '../base/errors.ts'
import { parseYamlFile } from '../base/files/yaml.ts'
import { isMembers } from '../base/files/yaml-value.ts'
import { inventoryKeys, isInventory } from './parse.ts'
import type { KeySchema } from './problems.ts'

type Members = Record<string, unknown>

const topKeys = Object.keys(inventoryKeys.properties ?? {})
const read = (text: string): Members | undefined => unlessThrown(() => Object(parseYamlFile(text, '').value))

/** The top-level keys. If the whole is not YAML, each is read alone, and one that is broken or stands twice is null. */
export function sectionsOf(text: string): Members {
  const whole = read(text)
  if (whole !== undefined) return whole
  const blocks = text.split(new RegExp(`^(?=(?:${topKeys.join('|')})\\b)`, 'm'))
  const byKey = Map.groupBy(blocks, (block) => /^(\w+)/.exec(block)?.[1] ?? '')
  return Object.fromEntries(
    [...byKey].map(([key, [block = '', again]]) => [key, again === undefined ? (read(block)?.[key] ?? null) : null]),
  )
}

/**
 * The inventory without the keys that are wrong. null: the mistake is in what names the cluster or leads to its nodes. Nothing of
 * that is left out: without its jump host, an address may be another machine.
 * @param cilium stands in for what is lost of that section
 */
export function salvaged(sections: Members, cilium: { version: string; podCidr: string }): Members | null {
  const { format, cluster, nodes, ssh, stateDir } = sections
  const inventory = { format, cluster: { name: Object(cluster).name }, nodes, ssh, stateDir, cilium: { ...cilium } }
  if (!isInventory(inventory)) return null

  function addValid(from: Members, to: Members, { properties = {} }: KeySchema): void {
    for (const [key, schema] of Object.entries(properties)) {
      const [written, before] = [from[key], to[key]]
      const fits = (value: unknown): boolean => {
        to[key] = value
        if (isInventory(inventory)) return true
        if (before === undefined) delete to[key]
        else to[key] = before
        return false
      }
      if (written === undefined || fits(written)) continue
      if (isMembers(written) && fits(before ?? {})) addValid(written, Object(to[key]), schema)
    }
  }
  addValid(sections, inventory, inventoryKeys)
  return inventory
}
