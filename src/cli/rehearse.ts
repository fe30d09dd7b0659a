import { Command } from 'commander'
import { exitCodes, InputError } from '../base/errors.ts'
import { printedJson, visible } from '../base/visible.ts'
import type { Inventory } from '../inventory/schema.ts'
import { requireRoot } from '../lab/host.ts'
import { rehearsalText } from '../lab/rehearsal/page.ts'
import { hasPassed } from '../lab/rehearsal/rehearsal.ts'
import { labName, rehearse } from '../lab/rehearsal/rehearse.ts'
import { commonOptions, inventoryOf } from './call.ts'
import { loadFacts } from './files.ts'
import { localK3s } from './lab-k3s.ts'
import { withCommonOptions, withExamples } from './options.ts'
import { paramsOf, type RunbookFlags, withRunbookOptions } from './runbook-options.ts'

interface RehearseFlags extends RunbookFlags {
  facts?: string
  k3s?: string
  images?: string
  keep?: true
}

export function rehearseCommand(): Command {
  const command = withRunbookOptions(withCommonOptions(new Command('rehearse')))
    .option('--facts <file>', 'copy the cluster from saved facts, without contacting it')
    .option('--k3s <file>', 'use this k3s program instead of the imitation. Needs --images')
    .option('--images <dir>', 'folder with image archives for K3s and Cilium')
    .option('--keep', 'keep the copy, to look at it. After a failure it is always kept')
    .hook('preAction', requireRoot)
    .action(async (flags: RehearseFlags, self: Command) => {
      const options = commonOptions(self)
      const { json, terminal } = options
      const inventory = inventoryOf(options, flags.facts === undefined)
      const chart = flags.k3s === undefined ? undefined : packedChart(inventory)
      const k3s = await localK3s({ ...flags, chart })
      const { planFrom, readFacts } = await import('./planning.ts')
      const facts =
        flags.facts === undefined
          ? await readFacts(inventory, terminal, flags)
          : await loadFacts(flags.facts, inventory)
      const params = Object.entries(paramsOf(flags)).flatMap(([name, value]) => [`--${name}`, value])
      const { rehearsal, path } = await rehearse({
        ...{ facts, inventory, plan: planFrom(facts, inventory, flags) },
        runbookArguments: ['--runbook', flags.runbook, ...params],
        ...(k3s === undefined ? {} : { k3s }),
        keep: flags.keep === true,
        say: (line) => process.stderr.write(`${visible(line)}\n`),
      })
      const passed = hasPassed(rehearsal)
      if (!passed) process.exitCode = exitCodes.failed
      if (json) {
        process.stdout.write(printedJson(rehearsal))
        return
      }
      const kept = passed && flags.keep !== true ? [] : ['', ...keptText]
      const lines = [...rehearsalText(rehearsal, terminal.width), '', `Saved in ${path}.json`, ...kept]
      process.stdout.write(`${lines.join('\n')}\n`)
    })
  return withExamples(command, {
    'migrate rehearse': 'read your cluster, copy it, and rehearse the default runbook',
    'migrate rehearse --facts facts.json --k3s k3s --images images':
      'with a real K3s, from facts of: migrate plan --save-facts facts.json',
  })
}

/** The nodes of the copy reach no repository. */
function packedChart({ cilium, file }: Inventory): string {
  if ('path' in cilium.chart) return cilium.chart.path
  throw new InputError(`${file}: with --k3s, cilium.chart must be a file: the nodes of the copy reach no repository`, {
    next: `helm pull cilium --version ${cilium.version} --repo ${cilium.chart.repo}; then, in the inventory: cilium.chart: {path: FILE}`,
  })
}

const keptText = [
  'The copy is still there:',
  `  migrate lab shell --name ${labName}    look at it`,
  `  migrate lab down --name ${labName}     remove it`,
]
