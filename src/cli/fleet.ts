/** The commands of `migrate fleet`. Only their actions load DBOS and the database's client. */
import { Command, InvalidArgumentError, Option } from 'commander'
import { withExamples } from './options.ts'

type Actions = typeof import('./fleet-actions.ts')

function label(text: string, before: Readonly<Record<string, string>> = {}): Record<string, string> {
  const [, key, value] = /^([^=]+)=(.+)$/.exec(text) ?? []
  if (key === undefined || value === undefined)
    throw new InvalidArgumentError('expected KEY=VALUE, such as region=north')
  if (Object.hasOwn(before, key)) throw new InvalidArgumentError(`a cluster has only one ${key}`)
  return { ...before, [key]: value }
}

const numberUpTo = (most: number) => (text: string) => {
  if (/^[1-9]\d*$/.test(text) && Number(text) <= most) return Number(text)
  throw new InvalidArgumentError(`expected a number from 1 to ${most}`)
}

function subcommand(name: keyof Actions, does: string): Command {
  return new Command(name)
    .description(does)
    .option('-f, --fleet <file>', 'the fleet file', 'fleet.yaml')
    .option('--json', 'print JSON, for programs')
    .action(async (...given: unknown[]) => (await import('./fleet-actions.ts'))[name](given.at(-1) as Command))
}

const withLabels = (command: Command): Command =>
  command.addOption(
    new Option('--label <key=value>', 'only clusters with this label. Can be repeated').argParser(label),
  )

const withChoice = (command: Command, clusters: string): Command =>
  withLabels(command)
    .argument('[cluster...]', clusters)
    .addOption(new Option('--wave <number>', 'only clusters of this wave').argParser(numberUpTo(1_000_000)))

const noWait = 'hand the work to the workers and exit, instead of showing its progress'

export function fleetCommand(): Command {
  const commands = [
    subcommand('worker', 'start a worker on this machine, which plans and moves clusters until Ctrl-C')
      .option(
        '--name <name>',
        "name of this worker. The name must be unique, and the same at each start (default: the host's name)",
      )
      .addOption(
        new Option('--concurrency <number>', 'how many clusters this worker moves at a time')
          .argParser(numberUpTo(1000))
          .default(16),
      )
      .option('--state-dir <folder>', "folder for plans and runs (default: each inventory's stateDir)"),
    withChoice(
      subcommand(
        'plan',
        'plan the clusters, and group the plans that make the same changes. Changes no setting of a cluster',
      ),
      'only these clusters',
    ).option('--show [group]', 'show the plans that were made, or every line of one group'),
    withLabels(subcommand('approve', 'approve the plans of a group'))
      .argument('<group>', 'id of the group, from migrate fleet plan')
      .option('--yes', 'do not ask for confirmation'),
    subcommand('run', 'move the approved clusters in waves. The first wave is a single cluster').option(
      '--no-wait',
      noWait,
    ),
    subcommand('pause', 'start no more runs. Runs in progress stop at a checkpoint where nothing is down'),
    withChoice(
      subcommand('resume', 'continue after the fleet was paused or has stopped'),
      'clusters to try again, of those that a problem has stopped (state "held")',
    )
      .option('--all', 'try again all clusters that a problem has stopped (state "held")')
      .option('--no-wait', noWait),
    withChoice(
      subcommand('rollback', 'pause the fleet, and undo its runs on these clusters'),
      'the clusters to roll back',
    )
      .option('--all', 'every cluster that the fleet has changed')
      .option('--yes', 'do not ask for confirmation')
      .option('--no-wait', noWait),
    withChoice(subcommand('status', 'show the state of the fleet. Contacts no node'), 'only these clusters')
      .option('--all', 'list every cluster and every decision')
      .option('--html <file>', 'also write the status as an HTML file, which opens offline'),
    subcommand('takeover', 'move the clusters of a permanently lost worker to another worker')
      .argument('<worker>', 'the worker that is lost')
      .requiredOption(
        '--to <worker>',
        'the worker that takes over. That worker needs the run folders of the lost worker',
      )
      .option('--break-locks', 'also break the locks of the lost worker. First make sure that it has stopped'),
  ]
  const fleet = new Command('fleet')
  for (const command of commands) fleet.addCommand(command)
  return withExamples(fleet, {
    'migrate fleet worker': 'start a worker, in a terminal of its own or as a service',
    'migrate fleet plan': 'plan all clusters of fleet.yaml, and show the groups',
    'migrate fleet approve GROUP': 'one approval for all clusters of a group',
    'migrate fleet run': 'move the approved clusters in waves',
  })
}
