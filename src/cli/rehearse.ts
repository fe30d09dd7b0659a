import { Command } from 'commander'
import { exitCodes, InputError, MigrateError } from '../base/errors.ts'
import { visible } from '../base/visible.ts'
import type { Inventory } from '../inventory/schema.ts'
import { checkRelease } from '../lab/download/k3s-release.ts'
import { requireRoot } from '../lab/host.ts'
import { abilitiesOf, isKit, type LabK3s, projectKit, releaseAbilities } from '../lab/kit.ts'
import { planNodes } from '../lab/layout.ts'
import { checkPodNetwork } from '../lab/pod-network.ts'
import { stepToKill } from '../lab/rehearsal/kill.ts'
import { rehearsalText } from '../lab/rehearsal/page.ts'
import { hasPassed } from '../lab/rehearsal/rehearsal.ts'
import { rehearse } from '../lab/rehearsal/rehearse.ts'
import { twinOf } from '../lab/rehearsal/twin.ts'
import type { Shape } from '../lab/shape.ts'
import { checkNameIsFree } from '../lab/state.ts'
import { checkVms } from '../lab/vm/prepare.ts'
import type { Facts } from '../model/facts/facts.ts'
import { commonOptions, inventoryOf, printResult } from './call.ts'
import { loadFacts } from './files.ts'
import { archiveOf, download, type K3sFlags, localK3s, onlyVersion, withLabOptions } from './lab-k3s.ts'
import { withCommonOptions, withExamples } from './options.ts'
import { argumentsOf, optionsOf, type RunbookFlags, withRunbookOptions } from './runbook-options.ts'
import { personAt } from './terminal.ts'

interface RehearseFlags extends RunbookFlags, K3sFlags, Shape {
  name: string
  facts?: string
  keep?: true
}

const say = (line: string) => process.stderr.write(`${visible(line)}\n`)

export function rehearseCommand(): Command {
  const command = withRunbookOptions(withCommonOptions(new Command('rehearse')))
    .option(
      '--facts <file>',
      'build the copy from a file that migrate plan --save-facts wrote, without contacting the cluster',
    )
    .option('--name <lab>', 'name of the copy', 'rehearsal')
  withLabOptions(command, {
    servers: 'as many as your cluster has, up to 3',
    agents: 'as many as your cluster has, up to 4 nodes in all',
    datastore: 'the same as in your cluster',
    iptables: 'the same as in your cluster',
    host: 'the same as in your cluster',
    k3s: 'like',
  })
    .option('--keep', 'keep the copy, to look at it. After a failure it is always kept')
    .hook('preAction', requireRoot)
    .action(async (flags: RehearseFlags, self: Command) => {
      const options = commonOptions(self)
      const { json, terminal } = options
      const inventory = inventoryOf(options, flags.facts === undefined)
      checkNameIsFree(flags.name)
      const needsChart = flags.k3s !== undefined && flags.images !== undefined
      const local = await localK3s({
        ...flags,
        chart: flags.chart ?? (needsChart ? packedChart(inventory) : undefined),
      })
      if (local === undefined && flags.k3s !== undefined && flags.k3s !== 'like') checkRelease(flags.k3s)
      const { choose, planFrom, readFacts } = await import('../run/planning.ts')
      const choice = await choose(inventory, flags.runbook, optionsOf(self))
      const facts =
        flags.facts === undefined
          ? await readFacts(inventory, personAt(terminal), choice)
          : await loadFacts(flags.facts, inventory)
      const plan = planFrom(facts, inventory, choice)
      // What can't be rehearsed is refused before hundreds of MB are downloaded.
      const twin = twinOf(facts, local === undefined ? releaseAbilities : abilitiesOf(local), [], flags)
      const vms = checkVms(flags.vm, planNodes(twin.servers, twin.agents), local ?? releaseAbilities)
      await checkPodNetwork(twin, { isKit: isKit(local ?? {}), hasContainers: vms.size < twin.servers + twin.agents })
      if (stepToKill(plan) === undefined) {
        throw new InputError(
          `${plan.runbook} would change nothing on ${facts.cluster}, so there is nothing to rehearse`,
          {
            next: 'To see why, run this with the same runbook: migrate plan',
          },
        )
      }
      const k3s = local ?? (await downloadedK3s(flags, facts, inventory))
      if (isKit(k3s) && !k3s.movesInPlace && inventory.cilium.move.kind === 'in-place') {
        throw new InputError(
          `with cilium.podCidr: keep, a rehearsal needs a real K3s and Cilium: ${k3s.summary} cannot move running pods`,
          {
            next: 'Add --k3s like. Without a network: --k3s FILE --images DIR --chart FILE',
          },
        )
      }
      const { rehearsal, path } = await rehearse({
        facts,
        inventory,
        plan,
        k3s,
        download: local === undefined ? (image) => archiveOf(image, flags.mirror) : undefined,
        say,
        name: flags.name,
        shape: flags,
        runbookArguments: ['--runbook', choice.own?.file ?? choice.runbook.name, ...argumentsOf(self)],
        keep: flags.keep === true,
      })
      const passed = hasPassed(rehearsal)
      if (!passed) process.exitCode = exitCodes.failed
      const kept = passed && flags.keep !== true ? [] : ['', ...keptText(flags.name)]
      printResult(json, rehearsal, () => [
        ...rehearsalText(rehearsal, terminal.width),
        '',
        `Saved in ${path}.json`,
        ...kept,
      ])
    })
  return withExamples(command, {
    'migrate rehearse': 'copy your cluster, with its version of K3s, and rehearse the migration',
    'migrate rehearse --facts facts.json':
      'rehearse from a file that this command wrote: migrate plan --save-facts facts.json',
    'migrate rehearse --vm a1=debian-12': "rehearse with Debian 12's kernel on the copy's first agent",
    'migrate rehearse --k3s k3s --images images --chart cilium.tgz': 'rehearse with local files, and download nothing',
  })
}

/** When no option chose a K3s and the cluster's own can't be had, a project with a kit rehearses with that. */
async function downloadedK3s(
  { k3s, mirror, vm, host }: RehearseFlags,
  facts: Facts,
  { cilium }: Inventory,
): Promise<LabK3s> {
  const versions = Object.values(facts.nodes).map((node) => node.k3s.version)
  try {
    return await download(
      k3s === undefined || k3s === 'like' ? onlyVersion(versions, facts.cluster) : k3s,
      cilium,
      mirror,
    )
  } catch (error) {
    const kit = [k3s, mirror, vm, host].every((flag) => flag === undefined) ? projectKit() : undefined
    if (kit === undefined || !(error instanceof MigrateError)) throw error
    say(`warning: ${error.message}`)
    say(`The copy runs ${kit.summary} instead. For a real K3s: ${error.context.next}`)
    return kit
  }
}

/** The nodes of the copy reach no repository. */
function packedChart({ cilium, file }: Inventory): string {
  if ('path' in cilium.chart) return cilium.chart.path
  throw new InputError(`${file}: with --k3s, cilium.chart must be a file: the nodes of the copy reach no repository`, {
    next: `helm pull cilium --version ${cilium.version} --repo ${cilium.chart.repo}; then add: --chart FILE`,
  })
}

const keptText = (labName: string) => [
  'The copy is still there:',
  `  migrate lab shell --name ${labName}    look at it`,
  `  migrate lab down --name ${labName}     remove it`,
]
