import { accessSync, constants, existsSync, readFileSync, statSync } from 'node:fs'
import { homedir } from 'node:os'
import { dirname, resolve } from 'node:path'
import { defined } from '../base/defined.ts'
import { InputError, unlessThrown } from '../base/errors.ts'
import { readNamed, readWritten, whyUnreadable } from '../base/files/read.ts'
import { textOf } from '../base/files/text.ts'
import { sha256 } from '../engine/json.ts'
import { refuseOthers } from '../engine/own-file.ts'
import { imagesOfChart } from './chart-images.ts'
import { inventoryDigests } from './digest.ts'
import { parseMove } from './move.ts'
import { type ExtraRule, parseInventory } from './parse.ts'
import type { Path, Problem } from './problems.ts'
import { isRunbookFile } from './runbook-name.ts'
import type { ChartSource, Inventory, InventoryFile, InventoryNode } from './schema.ts'
import { parseValuesFile } from './values-file/parse.ts'
import type { Wanted } from './values-file/wanted.ts'

export interface LoadOptions {
  /**
   * Whether SSH keys and known_hosts must exist. False when no node is contacted, as when planning from a facts file.
   */
  checkFiles: boolean
  /** Overrides the inventory's stateDir. Relative to the working directory. */
  stateDir?: string
}

/** What an inventory's chart and values file hold. */
export interface CiliumFiles {
  chart: ChartSource
  wanted?: Wanted | undefined
}

/** An inventory whose chart and values file were not read. They may be gone: a run has its own copies. */
export interface OpenedInventory extends Omit<Inventory, 'digests' | 'cilium'> {
  /** With absolute paths. */
  named: { chart: { repo: string } | { path: string }; valuesFile: string | undefined }
  /** undefined: it names none. @throws InputError, or the system's error */
  readValuesFile(): Wanted | undefined
  /** `nodes`: the digests are those that it would have with these. */
  with(files: CiliumFiles & { nodes?: Omit<InventoryNode, 'ssh'>[] }): Inventory
}

/**
 * Reads, checks and resolves an inventory.
 * @throws InputError with file, line, column and key of every mistake
 */
export function loadInventory(file: string, options: LoadOptions): Inventory {
  const opened = open(readBytes(file), file, options, (inventory, absolute) => [
    ...unreadableValuesFile(inventory, absolute),
    ...(options.checkFiles ? unreadableChart(inventory, absolute) : []),
  ])
  const { chart } = opened.named
  return opened.with({ chart: 'path' in chart ? packedChart(chart.path) : chart, wanted: opened.readValuesFile() })
}

/** For commands about runs that have begun. @throws as loadInventory */
export const openInventory = (file: string, options: LoadOptions): OpenedInventory =>
  open(readBytes(file), file, options, () => [])

/** The same for a text that stands in for the file. */
export const openText = (text: string, file: string, options: LoadOptions): OpenedInventory =>
  open(Buffer.from(text), file, options, () => [])

/** Unchecked. @throws InputError when it can't be read, or others can change it */
export const inventoryText = (file: string): string => textOf(readBytes(file), file)

/** @param written the key of the inventory in `file` */
export const stateDirOf = (file: string, written: string | undefined, { stateDir }: LoadOptions): string =>
  stateDir === undefined ? resolvePath(dirname(resolve(file)), written ?? '.migrate') : resolve(stateDir)

function open(
  bytes: Uint8Array,
  file: string,
  options: LoadOptions,
  more: (inventory: InventoryFile, absolute: (name: string) => string) => Problem[],
): OpenedInventory {
  const path = resolve(file)
  const absolute = (name: string) => resolvePath(dirname(path), name)
  const missing: ExtraRule = (inventory) => [
    ...unexpandedStateDir(inventory, absolute),
    ...(options.checkFiles ? unreadableSshFiles(inventory, absolute) : []),
    ...more(inventory, absolute),
  ]
  const parsed = parseInventory(bytes, file, missing)
  const { valuesFile, chart: source, ...cilium } = parsed.cilium
  const lifeboat = lifeboatOf(parsed)
  const { cluster, k3s, probes, maxWaveSize, approvals, runbook } = parsed
  const common = {
    file: path,
    cluster,
    nodes: parsed.nodes.map((node) => resolveNode(parsed, node, dirname(path))),
    lifeboat,
    canary: canaryOf(parsed, lifeboat),
    ...(parsed.canary === undefined && { isCanaryDefault: true as const }),
    k3s,
    probes,
    accept: [...parsed.accept, ...(parsed.flows?.accept ?? [])],
    ...defined({ maxWaveSize, approvals, runbook: runbook && isRunbookFile(runbook) ? absolute(runbook) : runbook }),
    stateDir: stateDirOf(file, parsed.stateDir, options),
  }
  return {
    ...common,
    named: {
      chart: 'path' in source ? { path: absolute(source.path) } : source,
      valuesFile: valuesFile && absolute(valuesFile),
    },
    readValuesFile: () =>
      valuesFile === undefined
        ? undefined
        : parseValuesFile(readWritten(absolute(valuesFile), refuseOthers), valuesFile),
    with: ({ chart, wanted, nodes }) => ({
      ...common,
      digests: inventoryDigests(textOf(bytes, file), 'path' in chart ? chart.sha256 : null, wanted?.values, nodes),
      cilium: { ...cilium, move: parseMove(cilium.podCidr), chart, ...(wanted && { wanted }) },
    }),
  }
}

/** The absolute path of the values file. */
export const valuesFileOf = ({ file, cilium }: Inventory): string | undefined =>
  cilium.wanted && resolvePath(dirname(file), cilium.wanted.file)

export function chartOfBytes(path: string, packed: Uint8Array): Extract<ChartSource, { path: string }> {
  const images = imagesOfChart(packed)
  return { path, sha256: sha256(packed), ...(images && { images }) }
}

export function packedChart(path: string): Extract<ChartSource, { path: string }> {
  try {
    return chartOfBytes(path, readFileSync(path))
  } catch {
    return { path, sha256: null }
  }
}

const lifeboatOf = ({ lifeboat, nodes }: InventoryFile): string =>
  lifeboat ?? nodes.findLast(({ role }) => role === 'server')?.name ?? ''

function canaryOf({ canary, nodes }: InventoryFile, lifeboat: string): string {
  const others = nodes.filter(({ name }) => name !== lifeboat)
  const first = others.find(({ role }) => role === 'agent') ?? others[0]
  return canary ?? first?.name ?? lifeboat
}

function readBytes(file: string): Uint8Array {
  const next =
    'Name your inventory with -i FILE. To write one: migrate init ADDRESS, with the address of a server. To practise without a cluster: migrate lab up'
  // A named pipe would wait for a writer.
  if (unlessThrown(() => statSync(resolve(file)))?.isFile() === false)
    throw new InputError(`the inventory ${file} is not a file`, { next })
  return readNamed(resolve(file), refuseOthers, next, `the inventory ${file}`)
}

function resolvePath(base: string, name: string): string {
  if (name === '~' || name.startsWith('~/')) return resolve(homedir(), name.slice(2))
  return resolve(base, name)
}

const asList = (value: string | readonly string[]): readonly string[] => (typeof value === 'string' ? [value] : value)

/** @param folder that paths of the node's settings are relative to */
export function resolveNode(
  inventory: Pick<InventoryFile, 'ssh'>,
  node: InventoryFile['nodes'][number],
  folder: string,
): InventoryNode {
  const absolute = (name: string) => resolvePath(folder, name)
  const { identityFile, configFile, knownHostsFile, ...plain } = { ...inventory.ssh, ...node.ssh }
  const ssh = {
    ...plain,
    ...(identityFile === undefined ? {} : { identityFile: absolute(identityFile) }),
    ...(configFile === undefined ? {} : { configFile: absolute(configFile) }),
    ...(knownHostsFile === undefined ? {} : { knownHostsFile: asList(knownHostsFile).map(absolute) }),
  }
  return { name: node.name, role: node.role, address: node.address, ssh }
}

/** `$HOME`, `${HOME}`, `%USERPROFILE%`, `~alice`: only a shell knows what they mean. */
const isForShell = (name: string): boolean => /\$[{(A-Za-z_]|%\w+%|^~[^/]/.test(name)
const notExpanded = 'variables and ~user are not expanded; write the path out, or begin it with ~/ for your home'

/** A folder that exists under this very name may hold runs, so it stays in use. */
function unexpandedStateDir({ stateDir }: InventoryFile, absolute: (name: string) => string): Problem[] {
  if (stateDir === undefined || !isForShell(stateDir) || existsSync(absolute(stateDir))) return []
  return [{ path: ['stateDir'], text: notExpanded }]
}

/** Files of the inventory that can't be read, or that others can change. */
function unreadableSshFiles(inventory: InventoryFile, absolute: (name: string) => string): Problem[] {
  const unreadableOf = ({ identityFile, configFile, knownHostsFile }: InventoryFile['ssh'], base: Path) =>
    Object.entries(defined({ identityFile, configFile, knownHostsFile })).flatMap(([key, named]) =>
      typeof named === 'string'
        ? unreadable([...base, key], named, absolute)
        : named.flatMap((file, index) => unreadable([...base, key, index], file, absolute)),
    )
  const ofNodes = inventory.nodes.flatMap(({ ssh = {} }, index) => unreadableOf(ssh, ['nodes', index, 'ssh']))
  return [...unreadableOf(inventory.ssh, ['ssh']), ...ofNodes]
}

const unreadableChart = ({ cilium: { chart } }: InventoryFile, absolute: (name: string) => string): Problem[] =>
  'path' in chart ? unreadable(['cilium', 'chart', 'path'], chart.path, absolute) : []

/** No plan can be made without it, not even from saved facts. */
function unreadableValuesFile({ cilium }: InventoryFile, absolute: (name: string) => string): Problem[] {
  if (cilium.valuesFile === undefined) return []
  const [path, file] = [['cilium', 'valuesFile'], absolute(cilium.valuesFile)]
  const problems = unreadable(path, cilium.valuesFile, absolute)
  return problems.length > 0 || statSync(file).isFile() ? problems : [{ path, text: `${file} is not a file` }]
}

function unreadable(path: Path, file: string, absolute: (name: string) => string): Problem[] {
  try {
    accessSync(absolute(file), constants.R_OK)
    // ssh runs commands that its configuration names.
    refuseOthers(absolute(file), statSync(absolute(file)))
    return []
  } catch (error) {
    if (error instanceof InputError) return [{ path, text: [error.message, error.context.next].join('. ') }]
    if (isForShell(file)) return [{ path, text: notExpanded }]
    return [{ path, text: `${absolute(file)} cannot be read: ${whyUnreadable(error)}` }]
  }
}
