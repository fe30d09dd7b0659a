import { copyFileSync, existsSync, readdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { stringify } from 'yaml'
import { z } from 'zod'
import { FailedError, InputError } from '../base/errors.ts'
import { bestRelease } from '../cluster/cilium/releases.ts'
import type { CiliumSettings } from '../inventory/schema.ts'
import type { Chart } from './download/chart.ts'
import { hostKindNames } from './hosts/kinds.ts'
import { checkLabName, labDir, type PlannedNode, places } from './layout.ts'
import { scenarioNames } from './scenarios/scenarios.ts'

/** The content of lab.json. It is written before the first node exists, so `lab down` can remove an incomplete lab. */
const stateSchema = z.strictObject({
  name: z.string(),
  createdAt: z.string(),
  rootfs: z.string(),
  iptables: z.enum(['nft', 'legacy']),
  dualStack: z.literal(true).optional(),
  scenario: z.enum([...scenarioNames, 'twin']),
  /** Whether `up` has succeeded. */
  complete: z.boolean(),
  nodes: z.array(z.strictObject({ name: z.string(), role: z.enum(['server', 'agent']), address: z.string() })),
  /** The releases of Linux on the nodes that are virtual machines. */
  kernels: z.record(z.string(), z.string()).optional(),
  /** The nodes that are not plain, each with a root file system of its kind. */
  hosts: z.record(z.string(), z.strictObject({ kind: z.enum(hostKindNames), rootfs: z.string() })).optional(),
  /** Of the kit that the nodes run. Absent: they run a release of K3s. */
  kit: z.strictObject({ shares: z.string(), faults: z.array(z.string()) }).optional(),
})
export type LabState = z.infer<typeof stateSchema>

const stateFile = (lab: string) => `${labDir(lab)}/lab.json`

export function writeState(state: LabState): void {
  const file = stateFile(state.name)
  writeFileSync(`${file}.new`, `${JSON.stringify(state, null, 2)}\n`, { mode: 0o600 })
  renameSync(`${file}.new`, file)
}

/** @returns undefined when `up` was killed before it wrote the file. @throws InputError when there is no such lab */
export function readState(lab: string): LabState | undefined {
  checkLabExists(lab)
  if (!existsSync(stateFile(lab))) return undefined
  try {
    return stateSchema.parse(JSON.parse(readFileSync(stateFile(lab), 'utf8')))
  } catch (error) {
    const why = error instanceof z.ZodError ? z.prettifyError(error) : String(error)
    throw new FailedError(`${stateFile(lab)} cannot be read, maybe because another version wrote it: ${why}`, {
      next: `migrate lab down --name ${lab}`,
    })
  }
}

/** @throws InputError when there is no such lab, complete or not */
export function checkLabExists(lab: string): void {
  if (existsSync(labDir(checkLabName(lab)))) return
  const others = labNames()
  throw new InputError(`there is no lab "${lab}"`, {
    next: others.length > 0 ? `Labs on this machine: ${others.join(', ')}` : 'migrate lab up',
  })
}

/** @throws InputError when it is no name of a lab, or such a lab exists */
export function checkNameIsFree(lab: string): void {
  if (!existsSync(labDir(checkLabName(lab)))) return
  throw new InputError(`lab "${lab}" already exists`, {
    next: `Remove it: migrate lab down --name ${lab}. Or use another --name.`,
  })
}

export function labNames(): string[] {
  if (!existsSync(places.state)) return []
  return readdirSync(places.state, { withFileTypes: true })
    .filter((entry) => entry.isDirectory())
    .map((entry) => entry.name)
}

/** The Cilium of a lab for which no inventory and no chart is named. */
export const defaultCilium: Pick<CiliumSettings, 'version' | 'chart'> = {
  version: bestRelease({ kubernetes: null, kernels: [] }),
  chart: { repo: 'https://helm.cilium.io' },
}

interface Nodes {
  /** Whether their containers can have CAP_SYS_RESOURCE. */
  sysResource: boolean
  /** Digests of the images that they have. */
  imported: readonly string[]
}

/** Cilium as the inventory names it. Copies its chart into the lab's folder, because the nodes reach no repository. */
export function ciliumFrom(dir: string, chart: Chart, { sysResource, imported }: Nodes) {
  const { path, version, capabilities: wanted, images } = chart
  const file = `cilium-${version}.tgz`
  copyFileSync(path, `${dir}/${file}`)
  // An archive that lacks the chart's digest has its image only by the tag.
  const [hasAgent, hasOperator] = images.map(({ digest = '' }) => imported.includes(digest))
  const byTag = { image: { useDigest: false } }
  const possible = ([container, names]: [string, readonly string[]]) =>
    [container, names.filter((name) => name !== 'SYS_RESOURCE')] as const
  const capabilities = Object.fromEntries(Object.entries(wanted).map(possible))
  const values = {
    ...(hasAgent ? {} : byTag),
    ...(hasOperator ? {} : { operator: byTag }),
    ...(sysResource ? {} : { securityContext: { capabilities } }),
  }
  return { version, chart: { path: file }, values }
}

/** Writes inventory.yaml into the lab's folder. Paths in it are relative to that folder. */
export function writeInventory(
  dir: string,
  lab: string,
  nodes: readonly PlannedNode[],
  cilium: { version: string },
): void {
  const inventory = {
    cluster: { name: lab },
    ssh: { user: 'root', identityFile: 'id_ed25519', knownHostsFile: 'known_hosts' },
    nodes: nodes.map(({ name, role, address }) => ({ name, role, address })),
    cilium,
  }
  const head =
    "# The practice cluster. The lab's nodes can be reached only with `migrate lab shell` and `migrate lab exec -- CMD`.\n"
  // Without aliases, which not everyone can read.
  writeFileSync(`${dir}/inventory.yaml`, head + stringify(inventory, { aliasDuplicateObjects: false }), { mode: 0o600 })
}
