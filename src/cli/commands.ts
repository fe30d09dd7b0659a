/**
 * Every command with its options. What a command does is loaded when it runs, so that help, completion and wrong options are
 * answered at once.
 */
import { Argument, Command, InvalidArgumentError, Option } from 'commander'
import { durationOption, withCommonOptions, withDriveOptions, withExamples, withWatchOptions } from './options.ts'
import { builtInOptionKeys, withRunbookFile, withRunbookOptions } from './runbook-options.ts'

function initCommand(): Command {
  const command = withCommonOptions(new Command('init'))
    .description('write an inventory of your cluster. Changes nothing on the nodes')
    .argument(
      '<from>',
      'a K3s server that ssh reaches: [user@]address[:port]. Or a file: a kubeconfig, an Ansible inventory, or the hosts of k3sup or k0sctl',
    )
    .action(async (from, flags, self) => (await import('./init.ts')).init(from, flags, self))
  return withExamples(command, {
    'migrate init 192.168.1.11': 'ask this server for all nodes, test SSH to each node, and write inventory.yaml',
    'migrate init hosts.ini -i home/inventory.yaml':
      'write the inventory from an Ansible inventory, with its users and keys',
  })
}

function preflightCommand(): Command {
  return withRunbookOptions(withCommonOptions(new Command('preflight')))
    .description(
      'check whether the cluster is ready for a run. Changes no setting, but runs a temporary program as root on each node',
    )
    .option('--verbose', 'also list the notes, and the checks that passed')
    .action(async (flags, self) => (await import('./preflight.ts')).preflight(flags, self))
}

function diagnoseCommand(): Command {
  const command = withCommonOptions(new Command('diagnose'))
    .description('show which connections fail, and why. Changes no setting, except with --suspend-cronjobs')
    .addOption(new Option('--baseline <file>', 'diagnose a saved baseline instead of the cluster').conflicts('restore'))
    .addOption(
      new Option(
        '--suspend-cronjobs <names>',
        'test whether these CronJobs cause the failures: watch, suspend them, watch again, resume them. Names: namespace/name,namespace/name',
      )
        .argParser(cronJobNames)
        .conflicts(['baseline', 'restore']),
    )
    .addOption(
      durationOption('--for <time>', 'how long the CronJobs stay suspended', 10_000, 3_600_000).default(300_000, '5m'),
    )
    .option('--restore', 'only resume the CronJobs that an interrupted --suspend-cronjobs test left suspended')
    .action(async (flags, self) => (await import('./diagnose.ts')).diagnoseCluster(flags, self))
  return withExamples(withWatchOptions(command, 60_000, '60s', 2_000), {
    'migrate diagnose --duration 10m': 'watch for ten minutes',
    'migrate diagnose --suspend-cronjobs default/backup --for 5m': 'test whether this CronJob causes the failures',
  })
}

function cronJobNames(text: string): string[] {
  const names = text.split(',').map((name) => name.trim())
  if (names.some((name) => name === '')) throw new InvalidArgumentError('expected namespace/name[,namespace/name...]')
  return [...new Set(names)]
}

function baselineCommand(): Command {
  const command = withCommonOptions(new Command('baseline'))
    .description('watch the network before a migration, and record who talks to whom. Changes no setting')
    .addOption(
      durationOption(
        '--flows-for <time>',
        'keep recording flows on the nodes for this long, such as 1d or 7d. migrate plan then checks these flows',
        60_000,
        14 * 86_400_000,
      ),
    )
    .action(async (flags, self) => (await import('./baseline.ts')).baseline(flags, self))
  return withExamples(withWatchOptions(command, 600_000, '10m'), {
    'migrate baseline --duration 1h': 'watch for one hour. Problems that come and go need a longer time',
    'migrate baseline --flows-for 7d':
      'also record flows on the nodes for a week, to include weekly jobs such as a backup',
  })
}

function policiesCommand(): Command {
  const command = withCommonOptions(new Command('policies'))
    .description('compare what every NetworkPolicy does today with what it will do under Cilium. Changes no setting')
    .option(
      '--facts <file>',
      'compare the policies in a file from migrate plan --save-facts, without contacting the cluster',
    )
    .option('-o, --output <folder>', 'write your policies into this folder, with the edits that end their differences')
    .action(async (flags, self) => (await import('./policies.ts')).policies(flags, self))
  return withExamples(command, {
    'migrate policies': 'read the cluster and compare',
    'migrate policies -o edited': 'also write the policies that need an edit, with that edit',
  })
}

function planCommand(): Command {
  const command = withRunbookOptions(withCommonOptions(new Command('plan')))
    .description(
      'show what a run would do, step by step. Changes no setting, but runs a temporary program as root on each node',
    )
    .option('--diff [step...]', 'show changes as diffs: of all steps, or of the steps you name')
    .option('--verbose', 'list every step, the notes, and the checks that passed')
    .addOption(
      new Option(
        '--compare',
        'compare the ways to move this cluster in a table, instead of showing one plan',
      ).conflicts([...builtInOptionKeys, 'runbook', 'output', 'format', 'diff']),
    )
    .addOption(
      new Option('--show <file>', 'show a saved plan, exactly as a run would do it').conflicts([
        ...builtInOptionKeys,
        'output',
        'compare',
        'facts',
        'saveFacts',
      ]),
    )
    .option('-o, --output <file>', 'save the plan, to run it later: migrate run FILE')
    .option('--facts <file>', 'plan from a file that --save-facts wrote, without contacting the cluster')
    .addOption(
      new Option(
        '--save-facts <file>',
        'save what was read from the cluster and its nodes (the facts), for use with --facts',
      ).conflicts('facts'),
    )
    .addOption(new Option('--format <format>', 'output format').choices(['text', 'markdown', 'json']).default('text'))
    .action(async (flags, self) => (await import('./plan.ts')).plan(flags, self))
  return withExamples(command, {
    'migrate plan -o plan.json': 'make a plan and save it. Read it, then run it: migrate run plan.json',
    'migrate plan --diff cilium-beside': 'show every change of the step "cilium-beside"',
    'migrate plan --show plan.json --diff': 'read a plan that someone gave you, with every change',
  })
}

function approveCommand(): Command {
  const command = withRunbookFile(
    withCommonOptions(new Command('approve')),
    'the runbook file that the plan was made with',
  )
    .description('sign a plan with your SSH key, if the inventory requires approvals')
    .argument('<plan>', 'file written by `migrate plan -o`')
    .option('--key <file>', 'your SSH key: a private key, or a public one whose private half is in your agent')
    .option('--yes', 'do not ask for confirmation')
    .action(async (path, flags, self) => (await import('./approve.ts')).approvePlan(path, flags, self))
  return withExamples(command, {
    'migrate approve plan.json': "show the plan, ask for confirmation, then save your signature beside the plan's file",
  })
}

const unasked = 'ask no questions. If the cluster differs from what the plan expects, the run stops'
const until = 'stop at the checkpoint after this step, with exit code 4'
const correctedFile = "use this corrected runbook file instead of the copy in the run's folder"

const trialFor = () =>
  durationOption(
    '--trial-for <time>',
    'after the switch to Cilium, wait this long before the commit. If a flow of the baseline or a tested path breaks meanwhile, switch back to flannel',
    60_000,
    14 * 86_400_000,
  )

function runCommand(): Command {
  const command = withRunbookOptions(withCommonOptions(new Command('run')))
    .description('run a plan. Asks before each step, unless --yes is given')
    .addArgument(new Argument('[plan]', 'file written by `migrate plan -o`. Without a file, migrate makes a new plan'))
    .option('--verbose', 'list every step, the notes, and the checks that passed')
    .option('--until <step>', until)
    .addOption(trialFor())
    .action(async (file, flags, self) => (await import('./run.ts')).run(file, flags, self))
  return withExamples(withDriveOptions(command, unasked), {
    'migrate run': 'make a plan and run it, step by step',
    'migrate run --until trial':
      'switch the pods to Cilium, and stop while you can still switch back to flannel in seconds',
    'migrate run plan.json': 'run exactly the plan that you saved with migrate plan -o plan.json',
  })
}

function resumeCommand(): Command {
  const command = withRunbookFile(withCommonOptions(new Command('resume')), correctedFile)
    .description('continue a run or a rollback that has stopped')
    .option('--until <step>', until)
    .addOption(trialFor())
    .action(async (flags, self) => (await import('./resume.ts')).resumeRun(flags, self))
  return withDriveOptions(command, unasked)
}

function rollbackCommand(): Command {
  const command = withRunbookFile(withCommonOptions(new Command('rollback')), correctedFile)
    .description('undo what the last run changed: everything, or back to a checkpoint')
    .option(
      '--to <step>',
      'undo only the steps after this checkpoint, which migrate status lists. --to flannel undoes the move and the values of later runs. --to before-RUN undoes an earlier run',
    )
    .option('--verbose', 'also name each step that is undone')
    .action(async (flags, self) => (await import('./rollback.ts')).rollBack(flags, self))
  return withExamples(
    withDriveOptions(
      command,
      'ask no questions, and continue without the nodes or components that are broken. It does not accept that etcd loses its quorum',
    ),
    {
      'migrate rollback':
        'show what will be undone, ask, then undo the last run. If that is undone already, change nothing',
      'migrate rollback --to before-switch':
        'switch the pods back to flannel, and leave Cilium installed. In the trial, this takes seconds',
      'migrate rollback --to canary': 'undo only what was done after the step "canary"',
    },
  )
}

function verifyCommand(): Command {
  const command = withCommonOptions(new Command('verify'))
    .description('compare the cluster with how it was before the migration. Changes no setting')
    .option(
      '--baseline <file>',
      'baseline to compare with (default: the newest baseline; without one, what the newest run recorded before its first change)',
    )
    .option('--verbose', 'list every figure, the connections that changed, and the checks that passed')
    .action(async (flags, self) => (await import('./verify.ts')).verify(flags, self))
  return withExamples(withWatchOptions(command, 60_000, '60s'), {
    'migrate verify --duration 10m': 'watch for ten minutes, which finds rarer problems',
  })
}

function statusCommand(): Command {
  return withCommonOptions(new Command('status'))
    .description(
      'list the runs of this cluster, and what you can do next. Without --nodes, it contacts the nodes only if a step was interrupted, or a rollback is unfinished',
    )
    .option('--nodes', 'read every node, and show its network, its K3s, and whether it starts pods. Changes nothing')
    .option('--verbose', 'list every checkpoint, and not only before-switch and the ends of stages')
    .option('--follow', 'show the progress of the newest run until it ends, for example in a second terminal')
    .action(async (flags, self) => (await import('./status.ts')).status(flags, self))
}

function reportCommand(): Command {
  const command = withCommonOptions(new Command('report'))
    .description('write one HTML file about a run. It opens offline. Contacts no node')
    .option('--run <id>', 'which run (default: the newest). migrate status lists them')
    .option('-o, --output <file>', "file to write (default: report.html in the run's folder)")
    .addOption(
      new Option('--live', 'show the newest run in a browser on this machine, until the run ends').conflicts([
        'run',
        'output',
      ]),
    )
    .action(async (flags, self) => (await import('./report.ts')).report(flags, self))
  return withExamples(command, {
    'migrate report -o report.html': 'write the report of the newest run to this file',
    'migrate report --live': 'in a second terminal: print an address at which to watch the run',
  })
}

const exportCommand = (): Command =>
  withExamples(
    withCommonOptions(new Command('export'))
      .description(
        'write the installed Cilium release as files, so that Flux, Argo CD or helm can manage it. Changes nothing',
      )
      .argument('<folder>', 'where to write the files')
      .action(async (folder, flags, self) => (await import('./export.ts')).exportRelease(folder, flags, self)),
    {
      'migrate export clusters/home/cilium':
        'write values.yaml, flux.yaml, helmchart.yaml and, with cilium.valuesFile, a copy of that file with the missing values added',
    },
  )

const watchCommand = (): Command =>
  withExamples(
    withCommonOptions(new Command('watch'))
      .description('write files with which Prometheus monitors the network before and after a move. Changes nothing')
      .argument('<folder>', 'where to write the files')
      .action(async (folder, flags, self) => (await import('./watch.ts')).writeWatch(folder, flags, self)),
    { 'migrate watch monitoring': 'write a DaemonSet, alerts and a dashboard into this folder' },
  )

/** Their options are much code, so it is loaded only when they are called. */
const loadedLate = {
  fleet: {
    does: 'move many clusters in waves. Needs PostgreSQL',
    load: async () => (await import('./fleet.ts')).fleetCommand(),
  },
  rehearse: {
    does: 'try the whole migration on a copy of your cluster, on this machine. Needs Linux and root',
    load: async () => (await import('./rehearse.ts')).rehearseCommand(),
  },
  lab: {
    does: 'make a practice cluster on this machine, to try everything safely. Needs Linux and root',
    load: async () => (await import('./lab.ts')).labCommand(),
  },
}

export const lastGroup = 'More:'

/** In the groups and the order in which the help lists them. @param args what was typed */
export async function commandsFor(args: readonly string[]): Promise<Command[]> {
  const late = async (name: keyof typeof loadedLate): Promise<Command> => {
    const { does, load } = loadedLate[name]
    return (args.includes(name) || args[0] === 'complete' ? await load() : new Command(name)).description(does)
  }
  const groups = {
    'The move:': [
      initCommand(),
      preflightCommand(),
      baselineCommand(),
      planCommand(),
      runCommand(),
      verifyCommand(),
      resumeCommand(),
      rollbackCommand(),
    ],
    'Looking:': [statusCommand(), reportCommand(), policiesCommand(), diagnoseCommand(), watchCommand()],
    'Practising:': [await late('rehearse'), await late('lab')],
    [lastGroup]: [exportCommand(), approveCommand(), await late('fleet')],
  }
  return Object.entries(groups).flatMap(([heading, commands]) => commands.map((one) => one.helpGroup(heading)))
}
