/** A rollback takes from the inventory only the way to the nodes. All else is as the run stored it, whatever was edited since. */
import { isDeepStrictEqual } from 'node:util'
import { z } from 'zod'
import { InputError, unlessThrown } from '../base/errors.ts'
import { bestRelease } from '../cluster/cilium/releases.ts'
import { parsedYaml } from '../cluster/facts/secrets.ts'
import { toRollBack } from '../engine/next-commands.ts'
import type { PlanFile } from '../engine/plan-file.ts'
import { openRunStore, type RunFiles } from '../engine/run-store.ts'
import { blurred } from '../inventory/digest.ts'
import { inventoryText, type OpenedInventory, openInventory, openText, stateDirOf } from '../inventory/load.ts'
import { withPodCidr } from '../inventory/move.ts'
import { salvaged, sectionsOf } from '../inventory/salvage.ts'
import { type Inventory, inventorySchema } from '../inventory/schema.ts'
import type { Person } from './connections.ts'
import { keptApproved } from './inventory-edits.ts'
import { chartOfRun, inventoryOfRun, keptInventory, keptValues, releaseOfPlan } from './kept-files.ts'
import { isInPlace } from './open-run.ts'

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
    const { data: place } = placeSchema.safeParse(sections)
    if (place === undefined) throw error
    const folder = stateDirOf(file, place.stateDir, options)
    const store = await openRunStore(folder, place.cluster.name)
    const found = toRollBack(await store.runs())
    const copy = found && keptInventory(await store.openRun(found.runId), file, { ...options, stateDir: folder })
    // The file may be meant for another cluster of the same name.
    const words = new Set(text.split(/[\s,'"{}[\]]+/))
    if (!copy?.nodes.every(({ address }) => words.has(address))) throw error
    note(`the rollback reaches the nodes as run ${found?.runId} did, so you can fix this later: ${mistake}`)
    return copy
  }
}

const { shape } = inventorySchema
const placeSchema = z.object({ format: shape.format, cluster: shape.cluster.loose(), stateDir: shape.stateDir })

type Settings = Pick<Inventory, 'lifeboat' | 'canary' | 'probes' | 'cilium'>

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

const approvedSchema = z.object({
  lifeboat: z.string(),
  canary: z.string(),
  probes: shape.probes,
  cilium: z.object(shape.cilium.omit({ chart: true, valuesFile: true }).shape),
})

/** Up to 0.17.2, a run kept its settings with blurred values. Earlier ones have only their plan, which is enough for a move in place. */
function settingsWithoutCopy(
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
