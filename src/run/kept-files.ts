/**
 * A run keeps its inventory, chart and values file, so that it can go on and go back whatever becomes of them. They are among its backups,
 * because values can be secrets.
 */
import { existsSync } from 'node:fs'
import { isDeepStrictEqual } from 'node:util'
import { z } from 'zod'
import { InputError, MigrateError, unlessThrown } from '../base/errors.ts'
import { readSaved } from '../base/files/read.ts'
import { sha256 } from '../engine/json.ts'
import { CLUSTER, type Plan } from '../engine/model.ts'
import { readOwnFile, refuseOthers } from '../engine/own-file.ts'
import type { PlanFile } from '../engine/plan-file.ts'
import type { RunFiles } from '../engine/run-store.ts'
import type { RunState } from '../engine/state.ts'
import { inventoryText, type LoadOptions, type OpenedInventory, openText, packedChart } from '../inventory/load.ts'
import type { ChartSource, Inventory } from '../inventory/schema.ts'
import type { Wanted } from '../inventory/values-file/wanted.ts'
import { isOfStage } from '../model/earlier-releases/stages.ts'
import { fileBackups } from '../model/steps/backups.ts'
import { hasOtherValues, keepApproved, plannedNodes } from './inventory-edits.ts'

export const chartName = 'cilium-chart.tgz'
const inventoryName = 'inventory.yaml'
const valuesName = 'values-file.json'

const stated = z.object({ text: z.string(), line: z.number() }).exactOptional()
const wantedSchema: z.ZodType<Wanted> = z.object({
  file: z.string(),
  values: z.record(z.string(), z.json()),
  lines: z.record(z.string(), z.number()),
  release: z.object({ version: stated, name: stated, namespace: stated }),
})

const copyOf = (run: RunFiles, name: string): string => fileBackups(run.backupsDir).pathOf(CLUSTER, name)

export const chartCopyIn = (backupsDir: string): string => fileBackups(backupsDir).pathOf(CLUSTER, chartName)

/** Copies what the run does not have yet. @param inventory fits the run's plan */
export async function keepFiles(run: RunFiles, inventory: Inventory): Promise<void> {
  const { chart, wanted } = inventory.cilium
  await keepApproved(run, inventory)
  await keepInventory(run, inventory)
  const backups = fileBackups(run.backupsDir)
  if (wanted !== undefined && !existsSync(copyOf(run, valuesName)))
    await backups.put(CLUSTER, valuesName, Buffer.from(`${JSON.stringify(wanted, null, 2)}\n`))
  if (!('path' in chart) || existsSync(copyOf(run, chartName))) return
  const packed = await readOwnFile(chart.path).catch(() => null)
  if (packed !== null && sha256(packed) === chart.sha256) await backups.put(CLUSTER, chartName, packed)
}

export const inventoryCopyOf = (run: RunFiles): string => copyOf(run, inventoryName)

const keptText = (run: RunFiles): string => readSaved(inventoryCopyOf(run), refuseOthers).toString()

/** The latest text that fits the plan: the way to the nodes may change during a run. */
async function keepInventory(run: RunFiles, { file, cilium, digests }: Inventory): Promise<void> {
  const text = unlessThrown(() => inventoryText(file))
  if (text === undefined || text === unlessThrown(() => keptText(run))) return
  const isSame = unlessThrown(() => openText(text, file, { checkFiles: false }).with(cilium).digests[0]) === digests[0]
  if (isSame) await fileBackups(run.backupsDir).put(CLUSTER, inventoryName, Buffer.from(text))
}

/** The run's copy, as if it stood in `file`. undefined: it has none that can be used. */
export const keptInventory = (run: RunFiles, file: string, options: LoadOptions): OpenedInventory | undefined =>
  unlessThrown(() => openText(keptText(run), file, options))

const releaseChange = z.object({
  after: z.object({
    version: z.string(),
    values: z.string().optional(),
    chart: z.union([z.object({ repo: z.string() }), z.object({ sha256: z.string() })]),
  }),
})

/** The chart that a plan installs, or changes the values of. undefined: it leaves Cilium's release alone. */
export const releaseOfPlan = ({ steps }: Plan) =>
  steps
    .flatMap(({ tasks }) => tasks)
    .map(({ change }) => releaseChange.safeParse(change).data?.after)
    .find(Boolean)

/** A run of 0.6.0 or earlier has no copy. Its plan still has the digest, and most steps need no more. */
export function chartOfRun(named: OpenedInventory['named']['chart'], run: RunFiles, plan: Plan): ChartSource {
  if ('repo' in named) return named
  const planned = releaseOfPlan(plan)?.chart
  const digest = planned && 'sha256' in planned ? planned.sha256 : undefined
  for (const path of [copyOf(run, chartName), named.path]) {
    const found = packedChart(path)
    if (found.sha256 !== null && found.sha256 === (digest ?? found.sha256)) return found
  }
  return { path: named.path, sha256: digest ?? null }
}

export function unlessUnreadable(read: () => Wanted | undefined): Wanted | undefined {
  try {
    return read()
  } catch (error) {
    const isOfFile = error instanceof MigrateError || error instanceof SyntaxError || error instanceof z.ZodError
    if (isOfFile || Object(error).code !== undefined) return undefined
    throw error
  }
}

export const keptValues = (run: RunFiles): Wanted | undefined =>
  unlessUnreadable(() => wantedSchema.parse(JSON.parse(readSaved(copyOf(run, valuesName), refuseOthers).toString())))

/** The inventory with the run's copies, or else with what is left of the files that it names. */
export function inventoryOfRun(opened: OpenedInventory, run: RunFiles, plan: Plan): Inventory {
  const hasValuesFile = opened.named.valuesFile !== undefined
  const wanted = hasValuesFile ? (keptValues(run) ?? unlessUnreadable(opened.readValuesFile)) : undefined
  const inventory = opened.with({ chart: chartOfRun(opened.named.chart, run, plan), wanted })
  // With another hidden value it has the plan's digest, and does not fit the run.
  return hasOtherValues(run, inventory) ? { ...inventory, digests: [sha256(inventory.digests[0])] } : inventory
}

/**
 * The same, to go on with the run. Whether it fits the plan is for the caller to check.
 * @throws InputError when the run has no copy of a values file that is gone, and needs it
 */
export async function inventoryToGoOn(
  opened: OpenedInventory,
  run: RunFiles,
  file: PlanFile,
  { direction, state, note }: { direction: 'forward' | 'rollback'; state: RunState; note(message: string): void },
): Promise<Inventory> {
  const { plan } = file
  const inventory = inventoryOfRun(opened, run, plan)
  const { chart, wanted } = inventory.cilium
  const { valuesFile } = opened.named
  if (inventory.digests.includes(plan.inventoryDigest)) {
    await keepFiles(run, inventory)
    if (!isDeepStrictEqual(unlessUnreadable(opened.readValuesFile)?.values, wanted?.values))
      note(`${valuesFile} has changed or is gone. Run ${run.runId} continues with its own copy of that file`)
    return inventory
  }
  const isValuesFileGone = valuesFile !== undefined && wanted === undefined
  const gone = isValuesFileGone ? valuesFile : 'path' in chart && chart.sha256 === null ? chart.path : undefined
  if (gone === undefined || !hasSameNodes(inventory, file)) return inventory
  if (isValuesFileGone && (direction === 'forward' || hasBegunStages(plan, state))) {
    throw new InputError(`${gone} can't be read, and run ${run.runId} has no copy of it. Nothing was changed`, {
      next: "Restore that file as it was. The run's changes to the Helm values are computed from that file",
    })
  }
  note(
    `${gone} can't be read, so run ${run.runId} continues without it. migrate checked that the inventory has the same nodes as the plan, but could not check its other settings`,
  )
  return { ...inventory, digests: [plan.inventoryDigest] }
}

/** The phases of runbooks/your-cilium.ts that come after the move. */
const hasBegunStages = ({ steps }: Plan, state: RunState): boolean =>
  steps.some((step) => isOfStage(step) && state.steps.has(step.stepId))

function hasSameNodes({ nodes }: Inventory, file: PlanFile): boolean {
  const addresses = (list: readonly { name: string; address: string }[]) =>
    new Map(list.map(({ name, address }) => [name, address]))
  return isDeepStrictEqual(addresses(plannedNodes(file)), addresses(nodes))
}
