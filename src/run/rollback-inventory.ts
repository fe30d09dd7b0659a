/** A rollback takes from the inventory only the way to the nodes. All else is as the run stored it, whatever was edited since. */

import { z } from 'zod'
import { InputError, unlessThrown } from '../base/errors.ts'
import { bestRelease } from '../cluster/cilium/releases.ts'
import { lastInForce } from '../engine/next-commands.ts'
import type { PlanFile } from '../engine/plan-file.ts'
import { openRunStore, type RunFiles } from '../engine/run-store.ts'
import { inventoryText, type OpenedInventory, openInventory, openText, stateDirOf } from '../inventory/load.ts'
import { salvaged, sectionsOf } from '../inventory/salvage.ts'
import { type Inventory, inventorySchema } from '../inventory/schema.ts'
import type { Person } from './connections.ts'
import { settingsWithoutCopy } from './earlier-releases/settings.ts'
import { inventoryOfRun, keptInventory } from './kept-files.ts'

/**
 * As `openInventory`, but a mistake is only noted.
 * @throws InputError when neither the file nor the run's copy of it leads to the nodes
 */
export async function openForRollback(
  file: string,
  stateDir: string | undefined,
  { note }: Pick<Person, 'note'>,
): Promise<OpenedInventory> {
  const options = { checkFiles: true, ...(stateDir !== undefined && { stateDir }) }
  try {
    return openInventory(file, options)
  } catch (error) {
    if (!(error instanceof InputError)) throw error
    const text = inventoryText(file)
    const sections = sectionsOf(text)
    const [mistake] = error.message.split('\n')
    // The run or Cilium's release has the real ones.
    const rest = salvaged(sections, { version: bestRelease({ kubernetes: null, kernels: [] }), podCidr: 'keep' })
    const opened = rest && unlessThrown(() => openText(JSON.stringify(rest), file, options))
    if (opened) {
      note(`a rollback needs only the nodes and SSH settings of the inventory, so you can fix this later: ${mistake}`)
      return opened
    }
    const place = placeOf(file, options)
    if (place === undefined) throw error
    const store = await openRunStore(place.stateDir, place.cluster.name)
    const found = lastInForce(await store.runs())
    const copy =
      found && keptInventory(await store.openRun(found.runId), file, { ...options, stateDir: place.stateDir })
    // The file may be meant for another cluster of the same name.
    const words = new Set(text.split(/[\s,'"{}[\]]+/))
    if (!copy?.nodes.every(({ address }) => words.has(address))) throw error
    note(
      `the inventory has a mistake, so the rollback uses the copy that run ${found?.runId} saved. You can fix the mistake later: ${mistake}`,
    )
    return copy
  }
}

const { shape } = inventorySchema
const placeSchema = z.object({ format: shape.format, cluster: shape.cluster.loose(), stateDir: shape.stateDir })

export type Place = Pick<Inventory, 'stateDir' | 'cluster'>

/** Where the runs are, whatever else is wrong with the inventory. undefined: it does not even say that. */
export function placeOf(file: string, options: { stateDir?: string }): Place | undefined {
  const { data } = placeSchema.safeParse(unlessThrown(() => sectionsOf(inventoryText(file))))
  return data && { cluster: data.cluster, stateDir: stateDirOf(file, data.stateDir, { ...options, checkFiles: false }) }
}

/** Today's inventory with the settings of the run. null: it has them already, or an earlier release stored too little. */
export function withSettingsOfRun(opened: OpenedInventory, run: RunFiles, file: PlanFile): Inventory | null {
  const fits = ({ digests }: Inventory): boolean => digests.includes(file.plan.inventoryDigest)
  const today = inventoryOfRun(opened, run, file.plan)
  if (fits(today)) return null
  const copy = keptInventory(run, opened.file, { checkFiles: false })
  const copied = copy && inventoryOfRun(copy, run, file.plan)
  const settings = copied && fits(copied) ? copied : settingsWithoutCopy(opened, today, run, file)
  if (settings === null) return null
  const { lifeboat, canary, probes, cilium } = settings
  // What the person has excluded since must be spared too.
  const both = [probes.exclude ?? [], today.probes.exclude ?? []].flat()
  const exclude = {
    namespaces: [...new Set(both.flatMap(({ namespaces }) => namespaces))],
    ports: [...new Set(both.flatMap(({ ports }) => ports))],
  }
  const has = (name: string): boolean => today.nodes.some((node) => node.name === name)
  const roles = has(lifeboat) && has(canary) && { lifeboat, canary }
  return { ...today, ...roles, cilium, probes: { ...probes, ...(both.length > 0 && { exclude }) } }
}
