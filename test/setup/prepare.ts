/** What a command does before it runs tests with nodes: it probes the machine, says what will change, and asks. */
import { confirm } from '@inquirer/prompts'
import { cacheFolder, goVersion } from '../../src/access/program/toolchain.ts'
import { InputError, MigrateError } from '../../src/base/errors.ts'
import type { Packages } from '../../src/lab/host.ts'
import { places } from '../../src/lab/layout.ts'
import { neededChanges } from './needs.ts'
import { probeMachine } from './probe.ts'

const inEveryRun = [
  `keep ${goVersion} and its builds in Go's caches and ${cacheFolder()}`,
  `keep a Debian for the nodes in ${places.cache}`,
  `make namespaces, cgroups and containers (${places.state}), and remove them. The kernel loads the network modules that they use`,
]

async function requireConsent(): Promise<void> {
  const next = 'To agree without the question, end the command with: -- --yes'
  if (!process.stdin.isTTY)
    throw new InputError('there is no terminal to ask in. No test ran, and nothing was changed', { next })
  // Ctrl-C rejects.
  if (!(await confirm({ message: 'Go on?', default: false }).catch(() => false)))
    throw new InputError('no test ran, and nothing was changed', { next })
}

/** Ends the process with the reason, unless the machine is ready afterwards. `packages`: more than every such test needs. */
export async function prepareMachine({ yes, packages }: { yes: boolean; packages?: Packages }): Promise<void> {
  try {
    await probeMachine()
    const changes = neededChanges(packages)
    console.log(['This will, as root:', ...changes.map(({ what }) => what), ...inEveryRun].join('\n  - '))
    if (!yes) await requireConsent()
    for (const { make } of changes) await make()
  } catch (error) {
    exitWithReason(error)
  }
}

export function exitWithReason(error: unknown): never {
  if (!(error instanceof MigrateError)) throw error
  console.error(`Stopped: ${error.message}.\n${error.context.next ?? ''}`.trim())
  process.exit(error.exitCode)
}
