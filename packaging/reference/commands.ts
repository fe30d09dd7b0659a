import type { Command, Option } from 'commander'
import { rootCommand } from '../../src/cli/root-command.ts'
import { leaves } from '../man.ts'
import { code, table } from './markdown.ts'

const nameOf = (command: Command): string =>
  command.parent?.parent ? `${nameOf(command.parent)} ${command.name()}` : command.name()

/** Their own pages explain these commands' options. */
const withOwnPage = ['fleet', 'lab', 'rehearse']

/** All commands, and each option of those for one cluster once, with the commands that take it. */
export async function commandTables(): Promise<string> {
  const root = await rootCommand(withOwnPage)
  const help = root.createHelp()
  const commands = leaves(root)
  const usage = (command: Command): string => help.commandUsage(command).replace(/^\S+ | \[options\]/g, '')
  const meaning = (option: Option): string =>
    option.long === '--runbook' && option.argChoices
      ? option.description.replace('from below', 'by [its name](runbooks.md)')
      : help.optionDescription(option)
  const common = root.options.filter(({ long }) => long !== '--version')
  const forOneCluster = commands.filter((command) => !withOwnPage.some((name) => nameOf(command).startsWith(name)))
  const uses = forOneCluster.flatMap((command) =>
    command.options
      .filter(({ flags, hidden }) => !hidden && !common.some((one) => one.flags === flags))
      .map((option) => ({ option, name: nameOf(command) })),
  )
  const same = Map.groupBy(uses, ({ option }) => `${option.flags} ${meaning(option)}`)
  const row = (option: Option, names: string): string[] => [code(option.flags), names, meaning(option)]
  const own = [...same.values()].flatMap((all) =>
    all.slice(0, 1).map(({ option }) => row(option, all.map(({ name }) => name).join(', '))),
  )
  return [
    table(
      ['command', 'use it to'],
      root.commands.map((command) => [code(usage(command)), command.description()]),
    ),
    '## Options\n',
    'For the subcommands and options of `fleet`, `lab` and `rehearse`, see their `--help`, [A fleet](../fleet.md) and [Rehearse and practise](../practice-cluster.md).\n',
    table(['option', 'commands', 'meaning'], [...common.map((option) => row(option, 'all')), ...own]),
  ].join('\n')
}
