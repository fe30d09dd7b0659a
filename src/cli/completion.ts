import { existsSync } from 'node:fs'
import { ShellCompDirective } from '@bomb.sh/tab'
import tab from '@bomb.sh/tab/commander'
import type { Command } from 'commander'
import { nullIfFailed } from '../base/errors.ts'
import { checkpointName } from '../engine/checkpoint-name.ts'
import { lastInForce } from '../engine/next-commands.ts'
import { openRunStore, type RunSummary } from '../engine/run-store.ts'
import { openInventory } from '../inventory/load.ts'
import { defaultInventory } from './call.ts'

/** Newest first. */
async function knownRuns(): Promise<readonly RunSummary[]> {
  const { stateDir, cluster } = openInventory(defaultInventory(), { checkFiles: false })
  // Opening a store creates its folders.
  return existsSync(stateDir) ? await (await openRunStore(stateDir, cluster.name)).runs() : []
}

/** Of bash's script: it could be read only once in a shell, and kept files from being completed. */
function withoutFaults(print: () => void): void {
  const { log } = console
  console.log = (script: string) =>
    log(script.replaceAll(/^readonly /gm, '').replace(/^complete -F/m, 'complete -o default -F'))
  try {
    print()
  } finally {
    console.log = log
  }
}

/** Completes commands, options and their choices, and the runs and checkpoints of your cluster. */
export async function addCompletion(root: Command, does: string): Promise<void> {
  // Completion must not fail without an inventory.
  const runs = (await knownRuns().catch(nullIfFailed)) ?? []
  const completions = tab(root, { completionCommandName: 'completion' })
  const { commands } = completions
  const { ShellCompDirectiveDefault: files, ShellCompDirectiveNoFileComp: noFiles } = ShellCompDirective
  // The library never leaves files to the shell.
  Object.defineProperty(completions, 'directive', {
    get: () => (completions.completions.length === 0 ? files : noFiles),
    set: () => {},
  })
  const printScript = completions.setup.bind(completions)
  completions.setup = (...names) => withoutFaults(() => printScript(...names))
  root.commands.find((one) => one.name() === 'completion')?.description(does)
  const offer = (command: string, option: string, values: () => readonly string[]) => {
    const found = commands.get(command)?.options.get(option)
    if (found !== undefined)
      found.handler = (complete) => {
        for (const value of values()) complete(value, '')
      }
  }
  offer('report', 'run', () => runs.map(({ runId }) => runId))
  offer('rollback', 'to', () => lastInForce(runs)?.state.checkpoints.map(checkpointName) ?? [])
}
