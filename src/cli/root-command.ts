import { Command, CommanderError } from 'commander'
import { asCalled, calledAs } from '../base/called.ts'
import { exitCodes } from '../base/errors.ts'
import { toolVersion } from '../base/version.ts'
import { commandsFor, lastGroup } from './commands.ts'
import { withCommonOptions } from './options.ts'
import { addRunbookOptions } from './runbook-options.ts'

/** The whole command line. @param args what was typed */
export async function rootCommand(args: readonly string[]): Promise<Command> {
  const root = withCommonOptions(new Command(calledAs))
    .description(
      'Moves a running K3s cluster from flannel and kube-router to Cilium, over SSH. You see every step before it runs.',
    )
    .version(toolVersion())
    .enablePositionalOptions()
    .commandsGroup(lastGroup)
    .helpCommand(true)
    .showHelpAfterError('To see all commands and options: migrate --help')
    .addHelpText(
      'after',
      `
First migration:
  migrate init ADDRESS                 write an inventory, from one server
  migrate preflight                    see what blocks a run, and how to fix it
  migrate baseline                     measure the network before the move
  migrate plan -o plan.json            see every step, and save the plan
  migrate run plan.json --until trial  switch to Cilium, but keep flannel ready
  migrate verify                       compare the network with the baseline
  migrate resume                       commit to Cilium, or continue after a stop

If the trial goes wrong:
  migrate rollback --to before-switch  switch back to flannel within seconds

Exit codes:
  0  done
  1  failed
  2  wrong option, inventory or other input. Nothing was changed
  3  blocked by a check, a lock or a difference from the plan
  4  stopped. To continue: migrate resume
  5  verify found the cluster worse than before`,
    )
  for (const command of await commandsFor(args)) {
    await addRunbookOptions(command, args)
    root.addCommand(command)
  }
  const completes = 'print what your shell needs to complete commands and options'
  if (args[0] === 'completion' || args[0] === 'complete')
    await (await import('./completion.ts')).addCompletion(root, completes)
  else root.addCommand(new Command('completion').argument('<shell>').description(completes))
  return settled(root)
}

/** In subcommands too: Commander throws its errors instead of ending the process, and lays out what is really printed. */
function settled(command: Command): Command {
  command
    .exitOverride()
    .showHelpAfterError(asCalled(`To see its arguments and options: migrate ${command.name()} --help`))
    .configureHelp({ styleDescriptionText: (text) => asCalled(text) })
  for (const child of command.commands) settled(child)
  return command
}

/** Options after "--" belong to another program: migrate lab exec -- ... */
function isJson(args: readonly string[]): boolean {
  const own = args.includes('--') ? args.slice(0, args.indexOf('--')) : args
  return own.includes('--json')
}

/** Runs one command line and returns its exit code. Every error is printed here. */
export async function migrate(args: readonly string[]): Promise<number> {
  try {
    await (await rootCommand(args)).parseAsync(args, { from: 'user' })
    return Number(process.exitCode ?? exitCodes.done)
  } catch (error) {
    // Commander has already printed its error or the help.
    if (error instanceof CommanderError) return error.exitCode === 0 ? exitCodes.done : exitCodes.input
    const { failureJson, failureOf, failureText, lastTextOf } = await import('./failure.ts')
    const failure = failureOf(error)
    if (isJson(args)) process.stdout.write(failureJson(failure))
    process.stderr.write(failureText(failure) + lastTextOf(error))
    return failure.exitCode
  }
}
