import { parseArgs } from 'node:util'
import { type Command, InvalidArgumentError, Option } from 'commander'
import { InputError } from '../base/errors.ts'
import { readableCommand } from '../base/quote.ts'
import { inPlaceRunbook, isRunbookFile, restartingRunbook, valuesRunbook } from '../inventory/runbook-name.ts'
import type { OptionSpec } from './option-specs.ts'
import { helpTable } from './options.ts'
import builtIn from './runbooks.json' with { type: 'json' }

export interface RunbookFlags {
  /** A built-in runbook or a file. Absent: the inventory's, or the default. */
  runbook?: string
}

const runbookNames = builtIn.map(({ name }) => name)

/** The options of all built-in runbooks. Several may share one. */
const builtInSpecs: OptionSpec[] = [
  ...Map.groupBy(
    builtIn.flatMap(({ name, options }) => options.map((spec: OptionSpec) => ({ name, spec }))),
    ({ spec }) => spec.key,
  ).values(),
].flatMap((same) =>
  same.slice(0, 1).map(({ spec }) => ({
    ...spec,
    choices: [...new Set(same.flatMap((one) => one.spec.choices))],
    description: same.map((one) => `for ${one.name}: ${one.spec.description}`).join('. '),
  })),
)

export const builtInOptionKeys = builtInSpecs.map(({ key }) => key)

/** The commands that plan, with the options of their runbook. */
const specsOf = new WeakMap<Command, readonly OptionSpec[]>()

/** The runbook's own options follow in addRunbookOptions. */
export function withRunbookOptions(command: Command): Command {
  specsOf.set(command, [])
  const does = `which steps to run: a runbook from the list below, or your own file, such as ./ours.ts (default: the inventory's, else ${valuesRunbook} with cilium.valuesFile or on a cluster that has moved, else ${inPlaceRunbook} with cilium.podCidr: keep, else ${restartingRunbook})`
  const option = new Option('--runbook <name>', does).argParser((name) => {
    if (isRunbookFile(name) || runbookNames.includes(name)) return name
    throw new InvalidArgumentError(`Allowed choices are ${runbookNames.join(', ')}, or a file such as ./ours.ts.`)
  })
  return command
    .addHelpText(
      'after',
      () => `\nRunbooks:\n${helpTable(builtIn.map(({ name, description }) => [name, description]))}`,
    )
    .addOption(Object.assign(option, { argChoices: runbookNames }))
}

/** For commands that work on a plan or a run. */
export const withRunbookFile = (command: Command, does: string): Command => command.option('--runbook <file>', does)

/** Gives a command that plans the options of the runbook file that was named, or else those of the built-in runbooks. */
export async function addRunbookOptions(command: Command, args: readonly string[]): Promise<void> {
  if (!specsOf.has(command)) return
  // Completion must not run a file whose name is still being typed.
  const isCalled = args.includes(command.name()) && args[0] !== 'complete'
  const file = isCalled ? await namedFile(command, args) : undefined
  const specs = file === undefined ? builtInSpecs : await specsOfFile(file)
  for (const spec of specs) {
    if (spec.flag === '--help' || command.options.some((taken) => taken.attributeName() === spec.key)) {
      throw new InputError(`${file}: its option ${spec.key} is also an option of migrate ${command.name()}`, {
        next: 'Rename that option in the runbook',
      })
    }
    for (const option of optionsFor(spec)) command.addOption(option)
  }
  specsOf.set(command, specs)
}

async function namedFile(command: Command, args: readonly string[]): Promise<string | undefined> {
  const options = { runbook: { type: 'string' }, inventory: { type: 'string', short: 'i' } } as const
  const { values } = parseArgs({ args: [...args], options, strict: false })
  const isOfRunbook = (name: string): boolean =>
    name.length > 1 && name !== 'help' && !command.options.some(({ long }) => long === `--${name}`)
  // The inventory is slow to load, and matters only for options that the command itself lacks.
  const name = values.runbook ?? (Object.keys(values).some(isOfRunbook) ? await runbookIn(values.inventory) : undefined)
  return typeof name === 'string' && isRunbookFile(name) ? name : undefined
}

async function runbookIn(inventory: string | boolean | undefined): Promise<string | undefined> {
  const [{ openInventory }, { defaultInventory }] = await Promise.all([
    import('../inventory/load.ts'),
    import('./call.ts'),
  ])
  try {
    return openInventory(typeof inventory === 'string' ? inventory : defaultInventory(), { checkFiles: false }).runbook
  } catch (error) {
    // The command reports it, unless an option is wrong too.
    if (error instanceof InputError) return undefined
    throw error
  }
}

async function specsOfFile(file: string): Promise<OptionSpec[]> {
  const { loadRunbookFile } = await import('../run/runbook-file.ts')
  const { optionSpecsOf } = await import('./option-specs.ts')
  return optionSpecsOf((await loadRunbookFile(file)).runbook)
}

function optionsFor({ key, flag, type, isList, choices, description }: OptionSpec): Option[] {
  // Commander would make its own name of the flag.
  const named = (option: Option, negate = false): Option => Object.assign(option, { negate, attributeName: () => key })
  if (type === 'boolean' && !isList)
    return [named(new Option(flag, description)), named(new Option(`--no-${flag.slice(2)}`).hideHelp(), true)]
  const isNumber = (text: string): boolean => ['number', 'integer'].includes(type) && /^-?[\d.]+$/.test(text)
  const option = new Option(`${flag} <value>`, description).argParser((text, earlier: unknown) => {
    const value = isNumber(text) ? Number(text) : text
    return isList ? [...((earlier as unknown[] | undefined) ?? []), value] : value
  })
  return [named(choices.length === 0 ? option : Object.assign(option, { argChoices: choices }))]
}

const given = (command: Command): [OptionSpec, unknown][] =>
  (specsOf.get(command) ?? []).flatMap((spec): [OptionSpec, unknown][] => {
    const value: unknown = command.getOptionValue(spec.key)
    return value === undefined ? [] : [[spec, value]]
  })

/** The runbook's options that were given. The runbook refuses those that it does not have. */
export const optionsOf = (command: Command): object =>
  Object.fromEntries(given(command).map(([{ key }, value]) => [key, value]))

/** The same, as they were typed. */
export const argumentsOf = (command: Command): string[] =>
  given(command).flatMap(([{ flag }, value]) =>
    typeof value === 'boolean'
      ? [value ? flag : `--no-${flag.slice(2)}`]
      : [value].flat().flatMap((one) => [flag, String(one)]),
  )

/** For the next command with a saved plan, which does not load its runbook file by itself. */
export const namedAgain = ({ runbook }: RunbookFlags): string =>
  runbook !== undefined && isRunbookFile(runbook) ? ` --runbook ${readableCommand([runbook])}` : ''
