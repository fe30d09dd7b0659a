/**
 * `npm run gate`: a move under measurement, on one real cluster. docs/testing.md#the-gate has its options.
 * It exits with 1 if a part failed, and then leaves the cluster for a look.
 */

import { createHash } from 'node:crypto'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { availableParallelism, release } from 'node:os'
import { basename, join, relative, resolve } from 'node:path'
import { Command, Option } from 'commander'
import { duration } from '../../src/base/duration.ts'
import { InputError, MigrateError } from '../../src/base/errors.ts'
import { toolVersion } from '../../src/base/version.ts'
import { download, localK3s } from '../../src/cli/lab-k3s.ts'
import { type Backend, backendNames } from '../../src/cluster/flannel/network.ts'
import { components } from '../../src/lab/components.ts'
import type { Chart } from '../../src/lab/download/chart.ts'
import { isKit } from '../../src/lab/kit.ts'
import { up } from '../../src/lab/lab.ts'
import { checkRealK3s, type RealK3s } from '../../src/lab/real-k3s.ts'
import { namespace } from '../../src/lab/scenarios/manifests.ts'
import { defaultCilium } from '../../src/lab/state.ts'
import { operatorOf } from '../../test/lab/support/default-k3s/operator.ts'
import { takeDown } from '../../test/lab/support/fresh-lab.ts'
import { commitNow } from '../../test/slow/commits.ts'
import { buildOf, readBuilds } from '../../test/slow/read-builds.ts'
import { ciliumToolsPart } from './cilium-tools.ts'
import { startWithoutJoiner } from './day-after/new-node.ts'
import { nextCilium } from './day-after/next-cilium.ts'
import { dayParts, prepareDay } from './day-after/parts.ts'
import { fromServiceLbParts, leftOut } from './destinations.ts'
import { partsFrom, prepare } from './parts.ts'
import { type PlannedPart, runPart, verdictLine, verdictText } from './report.ts'
import {
  type DestinationName,
  destinationNames,
  fileNameOf,
  type Part,
  type Result,
  resultsFolder,
  stagesSummed,
} from './result.ts'
import { startDatastore } from './usual/datastore.ts'
import { planUsual, startUsual, usualParts } from './usual/parts.ts'
import { countWorkload } from './workload.ts'

interface Options {
  k3s: string
  cilium: string
  images?: string
  chart?: string
  flannelBackend: Backend
  dualStack?: true
  servers: string
  dayAfter?: true
  destination?: DestinationName
  nextImages?: string
  nextChart?: string
  ciliumCli?: string
  flux?: string
  addOns?: string
}

const options = new Command('npm run gate --')
  .option('--k3s <release>', 'a version or channel to download. With --images, the k3s program', 'stable')
  .option('--cilium <version>', 'the release to download', defaultCilium.version)
  .option('--images <dir>', 'without a network: folder with image archives for K3s and Cilium')
  .option('--chart <file>', "without a network: Cilium's packed chart")
  .addOption(new Option('--flannel-backend <kind>').choices(backendNames).default('vxlan'))
  .option('--dual-stack', 'pods and Services have IPv6 addresses too')
  .addOption(new Option('--servers <n>', 'one has an agent beside it').choices(['1', '3']).default('1'))
  .addOption(new Option('--day-after', 'what follows a move').conflicts(['servers', 'dualStack', 'flannelBackend']))
  .addOption(
    new Option('--destination <name>', 'a gate whose values end with a pool of addresses')
      .choices(destinationNames)
      .conflicts(['dayAfter', 'dualStack', 'flannelBackend']),
  )
  .option('--next-images <dir>', "without a network, for --day-after: image archives of Cilium's next series")
  .option('--next-chart <file>', 'without a network, for --day-after: its packed chart')
  .option('--cilium-cli <file>', "Cilium's command line, which judges the commit of a whole gate. Needs --images")
  .option('--flux <file>', "for --day-after: the manifests of Flux, which then takes helm's place. Needs --images")
  .option('--add-ons <dir>', 'for --destination usual: image archives and manifests of its add-ons')
  .parse()
  .opts<Options>()
const { destination } = options
const isUsual = destination === 'usual'
const name = options.dayAfter ? 'day-after' : destination ? `gate-${destination}` : 'gate'

async function chosenK3s(): Promise<RealK3s & { chart: Chart }> {
  if ((options.ciliumCli || options.flux) && !options.images)
    throw new InputError('the gate downloads no images for --cilium-cli and --flux', { next: 'Use --images DIR' })
  if (isUsual && options.addOns === undefined)
    throw new InputError('the usual cluster needs its add-ons', {
      next: 'Use --add-ons DIR: docs/testing.md#the-usual-cluster',
    })
  const given =
    (await localK3s(options)) ?? (await download(options.k3s, { ...defaultCilium, version: options.cilium }))
  if (isKit(given) || given.chart === undefined)
    throw new InputError('the gate needs a real K3s, and a chart', { next: 'Use --k3s FILE --images DIR --chart FILE' })
  const addOns = isUsual ? checkRealK3s(given.binary, options.addOns ?? '').archives : []
  const archives = [...given.archives, ...addOns]
  return { ...given, archives, chart: given.chart }
}

async function gate(): Promise<Result> {
  const started = new Date()
  const commit = await commitNow()
  const chosen = await chosenK3s()
  const day = options.dayAfter && { next: await nextCilium(options, chosen.chart.version) }
  // The nodes reach no registry, so they have the images of the upgrade from the start.
  const k3s = { ...chosen, archives: [...new Set([...chosen.archives, ...(day?.next.archives ?? [])])] }
  const ciliumCli = day || destination ? undefined : options.ciliumCli
  const given = [options.chart, ciliumCli, ...(day ? [options.nextChart, options.flux] : [])]
  const files = [k3s.binary, ...k3s.archives, ...given.flatMap((file) => file ?? [])]
  const sums = files.map((file) => [basename(file), createHash('sha256').update(readFileSync(file)).digest('hex')])
  const areLocal = options.images !== undefined
  const builds = { ...(await readBuilds(chosen, areLocal)), sha256: Object.fromEntries(sums) }
  const dayAfter = day && {
    nextCilium: buildOf({ version: day.next.chart.version }, areLocal, 'REAL_NEXT_CILIUM_BUILD'),
    hasFlux: Boolean(options.flux),
  }
  const { flannelBackend, dualStack = false } = options
  const servers = Number(options.servers)
  const agents = (servers === 1 || destination ? 1 : 0) + (day ? 1 : 0)
  // With an external database, two servers can each do without the other.
  const shape = isUsual ? { servers: 2, agents: 0 } : { servers, agents }

  const parts: Part[] = []
  async function judge(planned: PlannedPart): Promise<void> {
    console.log(`\n== ${new Date().toISOString().slice(11, 19)} ${planned.title}`)
    const part = await runPart(planned)
    console.log(verdictText(part))
    parts.push(part)
  }
  await using probes = new AsyncDisposableStack()
  let later: PlannedPart[] = []
  let workload: Result['workload']
  async function setUp() {
    await takeDown(name)
    const twin = { summary: 'the gate', minNodes: 2, workload: () => ({ pods: 0, objects: [namespace('empty')] }) }
    const disabled = components.filter((one) => (one === 'servicelb') === isUsual)
    const network = { flannelBackend, dualStack }
    const lab = await up({
      name,
      ...shape,
      ...network,
      disabled,
      twin,
      k3s,
      cluster: !day && !isUsual,
      say: console.log,
    })
    if (day) await startWithoutJoiner(lab, twin)
    if (isUsual) {
      probes.use(await startDatastore(lab))
      await startUsual(lab, twin, options.addOns ?? '', k3s.chart)
    }
    const operator = await operatorOf(lab)
    if (day) {
      const owners = {
        whole: lab,
        operator,
        chart: k3s.chart,
        next: day.next.chart,
        flux: options.flux,
      }
      later = dayParts(owners, await prepareDay(owners))
    } else if (isUsual) {
      await planUsual(lab, operator)
      later = await usualParts(lab, operator)
    } else if (destination) {
      later = await fromServiceLbParts(lab, operator)
      workload = await countWorkload(lab)
    } else {
      const afterCommit = ciliumCli ? [await ciliumToolsPart(lab, operator, resolve(ciliumCli))] : []
      later = partsFrom(await prepare(lab, operator, { backend: flannelBackend, probes }), afterCommit)
      workload = await countWorkload(lab)
    }
    return { problems: [] }
  }
  await judge({ id: 'flannel', title: 'the cluster on flannel, and the plan', checks: [setUp] })
  // The other parts follow from the plan.
  const havePassed = () => parts.every(({ problems }) => problems.length === 0)
  // On the day after, each part needs the one before it, and the power cut would wipe out the cause of a failure.
  for (const part of later) if (!day || havePassed()) await judge(part)

  return {
    commit,
    release: toolVersion(),
    startedAt: started.toISOString(),
    tookMs: Date.now() - started.getTime(),
    passed: havePassed(),
    builds,
    machine: { linux: release(), cores: availableParallelism() },
    cluster: { backend: flannelBackend, isDualStack: dualStack, ...shape },
    ...(workload && { workload }),
    ...(dayAfter && { dayAfter }),
    ...(destination && { destination: { name: destination, leftOut: isUsual ? [] : [...leftOut] } }),
    ...stagesSummed(parts),
    parts,
  }
}

try {
  const result = await gate()
  const file = join(resultsFolder, fileNameOf(result))
  mkdirSync(resultsFolder, { recursive: true })
  writeFileSync(file, `${JSON.stringify(result, null, 2)}\n`)
  console.log(`\n${result.parts.map(verdictLine).join('\n')}\n`)
  console.log(`The gate ${result.passed ? 'passed' : 'FAILED'} in ${duration(result.tookMs)}: ${relative('.', file)}`)
  if (result.passed) await takeDown(name)
  else console.log(`The cluster stays: migrate lab shell --name ${name}. To remove it: migrate lab down --name ${name}`)
  process.exitCode = result.passed ? 0 : 1
} catch (error) {
  if (!(error instanceof MigrateError)) throw error
  console.error([error.message, error.context.next].filter(Boolean).join('\n'))
  process.exitCode = error.exitCode
}
