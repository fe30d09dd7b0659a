/** What has changed in the inventory since a run's plan. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { z } from 'zod'
import { unlessThrown } from '../base/errors.ts'
import { readSaved } from '../base/files/read.ts'
import { differences, type Json } from '../engine/json.ts'
import { CLUSTER } from '../engine/model.ts'
import { refuseOthers } from '../engine/own-file.ts'
import type { PlanFile } from '../engine/plan-file.ts'
import type { RunFiles } from '../engine/run-store.ts'
import { blurred } from '../inventory/digest.ts'
import type { OpenedInventory } from '../inventory/load.ts'
import type { Inventory } from '../inventory/schema.ts'
import { fileBackups } from '../model/steps/backups.ts'

/** What a plan's digest covers, with the defaults filled in, and with the Helm values that the plan hides. */
function approvedOf({ cluster, nodes, lifeboat, canary, probes, cilium }: Inventory): Json {
  const { chart, values, wanted, move: _, ...settings } = cilium
  const approved = {
    cluster,
    nodes: Object.fromEntries(nodes.map(({ name, role, address }) => [name, { role, address }])),
    lifeboat,
    canary,
    probes,
    cilium: {
      ...settings,
      chart: 'path' in chart ? chart.sha256 : chart,
      values: blurred(values),
      valuesFile: wanted && blurred(wanted.values),
    },
  }
  return JSON.parse(JSON.stringify(approved))
}

const approvedName = 'inventory.json'
const fileOf = (run: RunFiles): string => fileBackups(run.backupsDir).pathOf(CLUSTER, approvedName)

const readJson = (file: string): Json | undefined =>
  unlessThrown(() => JSON.parse(readSaved(file, refuseOthers).toString()))

/** Up to 0.29, it stood outside the backups. */
export const keptApproved = (run: RunFiles): Json | undefined =>
  readJson(join(run.dir, approvedName)) ?? readJson(fileOf(run))

/** @param inventory fits the run's plan */
export async function keepApproved(run: RunFiles, inventory: Inventory): Promise<void> {
  if (existsSync(fileOf(run)) || existsSync(join(run.dir, approvedName))) return
  const text = `${JSON.stringify(approvedOf(inventory), null, 2)}\n`
  await fileBackups(run.backupsDir).put(CLUSTER, approvedName, Buffer.from(text))
}

/** A plan's digest does not tell whether a value that the plan hides has changed. */
export function hasOtherValues(run: RunFiles, inventory: Inventory): boolean {
  const kept = readJson(fileOf(run))
  const [then, now] = [kept, approvedOf(inventory)].map((approved) => Object(Object(approved).cilium))
  // A values file that is gone has not changed.
  const keys = inventory.cilium.wanted === undefined ? ['values'] : ['values', 'valuesFile']
  return kept !== undefined && keys.some((key) => !isDeepStrictEqual(then[key], now[key]))
}

const plannedSchema = z.object({
  nodes: z.record(z.string(), z.object({ address: z.string(), unit: z.object({ role: z.enum(['server', 'agent']) }) })),
})

export const plannedNodes = ({ facts }: PlanFile) =>
  Object.entries(plannedSchema.safeParse(facts).data?.nodes ?? {}).map(([name, { address, unit }]) => ({
    name,
    role: unit.role,
    address,
  }))

/** The nodes of the plan that the inventory lacks, or has at another address. As keys: `nodes.a2` */
export const missingNodes = ({ nodes }: Inventory, file: PlanFile): string[] =>
  plannedNodes(file)
    .filter(({ name, address }) => !nodes.some((node) => node.name === name && node.address === address))
    .map(({ name }) => `nodes.${name}`)

/** The defaults of these follow from the nodes. */
export const isOfNodes = (key: string): boolean => /^(nodes\b|lifeboat$|canary$)/.test(key)

/**
 * Such as `cilium.version` and `nodes.a2`. Empty: the edit changes nothing of what was approved. null: an earlier release kept too
 * little to tell.
 */
export function changedKeys(
  opened: OpenedInventory,
  inventory: Inventory,
  run: RunFiles,
  file: PlanFile,
): string[] | null {
  const kept = keptApproved(run)
  const nodes = plannedNodes(file)
  const isElseSame = opened.with({ ...inventory.cilium, nodes }).digests.includes(file.plan.inventoryDigest)
  const asPlanned = { ...inventory, nodes: nodes.map((node) => ({ ...node, ssh: {} })) }
  const before = kept ?? (isElseSame ? approvedOf(asPlanned) : undefined)
  if (before === undefined) return null
  return differences(before, approvedOf(inventory)).map(({ path }) => path.replace(/^\$\./, ''))
}

/** An edited inventory with the nodes as the plan has them. Waves follow their order. */
export function withPlannedNodes(inventory: Inventory, file: PlanFile): Inventory {
  const roleOf = new Map(plannedNodes(file).map(({ name, role }) => [name, role]))
  const planned = [...roleOf.keys(), ...Object.keys(Object(file.facts).silent ?? {})]
  const nodes = inventory.nodes
    .filter(({ name }) => planned.includes(name))
    .map((node) => ({ ...node, role: roleOf.get(node.name) ?? node.role }))
    .toSorted((a, b) => planned.indexOf(a.name) - planned.indexOf(b.name))
  const named = (wanted: string) => nodes.find(({ name }) => name === wanted)
  const lifeboat = named(inventory.lifeboat) ?? nodes.findLast(({ role }) => role === 'server')
  const canary = named(inventory.canary) ?? nodes[0]
  const roles = { lifeboat: lifeboat?.name ?? '', canary: canary?.name ?? '' }
  const added = [...(inventory.added ?? []), ...inventory.nodes.filter(({ name }) => !planned.includes(name))]
  return { ...inventory, nodes, ...(added.length > 0 && { added }), ...roles, digests: [file.plan.inventoryDigest] }
}
