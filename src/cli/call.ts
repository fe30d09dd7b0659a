import type { Command } from 'commander'
import { InputError } from '../base/errors.ts'
import { printedJson } from '../base/visible.ts'
import { loadInventory, type OpenedInventory, openInventory } from '../inventory/load.ts'
import type { Inventory } from '../inventory/schema.ts'
import type { DriveFlags } from './options.ts'
import { type Terminal, terminalOf } from './terminal.ts'

/** Options of every command. */
export interface CommonOptions {
  inventoryFile: string
  json: boolean
  /** Absent: the inventory's. */
  stateDir?: string
  terminal: Terminal
}

interface CommonFlags {
  inventory?: string
  json?: true
  stateDir?: string
  color?: boolean
}

export function commonOptions(command: Command): CommonOptions {
  const flags: CommonFlags = { ...command.parent?.opts<CommonFlags>(), ...command.opts<CommonFlags>() }
  const wantsColour = flags.color !== false && command.parent?.opts<CommonFlags>().color !== false
  return {
    inventoryFile: flags.inventory ?? defaultInventory(),
    json: flags.json === true,
    ...(flags.stateDir === undefined ? {} : { stateDir: flags.stateDir }),
    terminal: terminalOf(process, process.env, wantsColour),
  }
}

export const defaultInventory = (): string => process.env.MIGRATE_INVENTORY ?? 'inventory.yaml'

/** Prints a command's result: `value` for programs, or `lines` for people. */
export function printResult(json: boolean, value: object, lines: () => readonly string[]): void {
  process.stdout.write(json ? printedJson(value) : `${lines().join('\n')}\n`)
}

/** @param checkFiles whether SSH keys and known_hosts must exist. Not needed when no node is contacted. */
export function inventoryOf({ inventoryFile, stateDir }: CommonOptions, checkFiles: boolean): Inventory {
  return loadInventory(inventoryFile, { checkFiles, ...(stateDir === undefined ? {} : { stateDir }) })
}

/** The same for commands about runs that have begun, which need neither the chart nor the values file. */
export function inventoryOfRuns({ inventoryFile, stateDir }: CommonOptions, checkFiles: boolean): OpenedInventory {
  return openInventory(inventoryFile, { checkFiles, ...(stateDir === undefined ? {} : { stateDir }) })
}

/** @throws InputError when questions cannot be asked and `--yes` is missing */
export function requireAnswers({ yes }: DriveFlags, { json, terminal }: CommonOptions, command: string): void {
  if (yes || (terminal.interactive && !json)) return
  const why = json ? 'with --json, migrate cannot ask questions' : 'there is no terminal in which to ask questions'
  throw new InputError(`${why}, and --yes is missing. Nothing was changed`, {
    next: `To run without questions: migrate ${command} --yes`,
  })
}
