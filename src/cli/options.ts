import { type Command, InvalidArgumentError, Option } from 'commander'
import { duration, parseDuration } from '../base/duration.ts'
import { indentedTable } from '../report/table.ts'

/** Adds the common options. They can stand before or after the command's name. */
export function withCommonOptions(command: Command): Command {
  return command
    .option('-i, --inventory <file>', 'inventory file (default: $MIGRATE_INVENTORY, else inventory.yaml)')
    .option('--json', 'print JSON, for programs')
    .option('--state-dir <folder>', "folder for plans and runs (default: the inventory's stateDir)")
    .option('--no-color', 'print plain lines, as in a pipe or with NO_COLOR or CI set')
}

/** Examples at the end of `--help`, each with what it does. */
export function withExamples(command: Command, examples: Readonly<Record<string, string>>): Command {
  const lines = Object.entries(examples).map(([line, does]) => `  ${line}\n      ${does}`)
  return command.addHelpText('after', `\nExamples:\n${lines.join('\n')}`)
}

/** Rows under a heading of the help, as wide as the rest of it. */
export const helpTable = (rows: readonly (readonly string[])[]): string =>
  indentedTable(rows, process.stdout.isTTY ? process.stdout.columns : 80).join('\n')

/** Options of commands that change the cluster. */
export interface DriveFlags {
  yes?: true
  breakLock?: string
  runbook?: string
}

export function withDriveOptions(command: Command, yes: string): Command {
  return command
    .option('--yes', yes)
    .option(
      '--break-lock <nonce>',
      'break the lock of a run that will never continue. The error about the lock shows the nonce to give',
    )
}

/** An option for a length of time within limits. Its value is in milliseconds. */
export function durationOption(flags: string, what: string, shortestMs: number, longestMs: number): Option {
  return new Option(flags, what).argParser((text) => {
    const ms = parseDuration(text)
    if (ms !== null && ms >= shortestMs && ms <= longestMs) return ms
    const range = `between ${duration(shortestMs)} and ${duration(longestMs)}`
    throw new InvalidArgumentError(`expected a length of time such as 90s, 10m or 1h, ${range}`)
  })
}

/** Options of commands that watch the cluster. Both values are in milliseconds. */
export interface WatchFlags {
  duration: number
  interval: number
}

/** Two periods can be told apart only with many attempts. */
export const comparingIntervalMs = 500

export function withWatchOptions(
  command: Command,
  defaultMs: number,
  defaultText: string,
  intervalMs = comparingIntervalMs,
): Command {
  return command
    .addOption(
      durationOption('--duration <time>', 'how long to watch, such as 90s, 10m or 1h', 5_000, 4 * 3_600_000).default(
        defaultMs,
        defaultText,
      ),
    )
    .addOption(
      durationOption(
        '--interval <time>',
        'time between two attempts to connect the same two pods',
        200,
        60_000,
      ).default(intervalMs, duration(intervalMs).replace(' ', '')),
    )
}
