import { type Command, InvalidArgumentError, Option } from 'commander'
import type { KubeApi } from '../access/kube/api.ts'
import { node } from '../access/kube/objects.ts'
import { InputError } from '../base/errors.ts'
import { loadInventory } from '../inventory/load.ts'
import type { Inventory } from '../inventory/schema.ts'
import { exampleInventory } from '../lab/application.ts'
import { readChart } from '../lab/download/chart.ts'
import { downloadK3s } from '../lab/download/download.ts'
import type { Progress } from '../lab/download/file.ts'
import { checkRelease } from '../lab/download/k3s-release.ts'
import type { Mirrors } from '../lab/download/web.ts'
import type { LabOptions } from '../lab/lab.ts'
import { places } from '../lab/layout.ts'
import { checkRealK3s, type RealK3s } from '../lab/real-k3s.ts'
import { liveLine } from '../report/live-line.ts'
import { defaultInventory } from './call.ts'
import { terminalOf } from './terminal.ts'

/** Which K3s a lab runs. */
export interface K3sFlags {
  k3s?: string | undefined
  images?: string | undefined
  chart?: string | undefined
  inventory?: string | undefined
  mirror?: Mirrors | undefined
}

export function withK3sOptions(command: Command): Command {
  return command
    .option(
      '--k3s <release>',
      'download and run a real K3s: a version, a channel (stable, latest, v1.34), or "like": the version of your cluster. With --images, a file: the k3s program',
    )
    .option('-i, --inventory <file>', "your cluster's inventory: for --k3s like, and for Cilium's version and chart")
    .addOption(
      new Option('--mirror <host=url>', 'download from this URL in place of https://HOST. Can be repeated').argParser(
        addMirror,
      ),
    )
    .option('--images <dir>', 'without a network: folder with image archives for K3s and Cilium')
    .option('--chart <file>', "without a network: Cilium's packed chart")
}

function addMirror(text: string, others: Mirrors = new Map()): Mirrors {
  const [, host = '', address = ''] = /^([^=/]+)=(https?:\/\/.+)$/.exec(text) ?? []
  const url = URL.parse(address)
  if (url === null) throw new InvalidArgumentError('expected HOST=URL, such as quay.io=https://mirror.example.org')
  // Every user of this machine can read the arguments of a program.
  if (url.username !== '' || url.password !== '') throw new InvalidArgumentError('expected a URL without a password')
  return new Map([...others, [host, url]])
}

/** A K3s from files. undefined: no option names one. */
export async function localK3s({
  k3s,
  images,
  chart,
}: Pick<K3sFlags, 'k3s' | 'images' | 'chart'>): Promise<RealK3s | undefined> {
  if (k3s === undefined && images === undefined && chart === undefined) return undefined
  if (k3s === undefined || images === undefined) {
    throw new InputError('--k3s FILE and --images must be used together, because the nodes reach no registry', {
      next: 'Add both: --k3s FILE --images DIR',
    })
  }
  const real = checkRealK3s(k3s, images)
  return chart === undefined ? real : { ...real, chart: await readChart(chart) }
}

/** undefined: the imitation. */
export async function chosenK3s({ inventory, mirror, ...files }: K3sFlags): Promise<LabOptions['k3s']> {
  if (files.images !== undefined || files.chart !== undefined) return await localK3s(files)
  const { k3s } = files
  if (k3s === undefined) {
    if (inventory === undefined && mirror === undefined) return undefined
    throw new InputError('-i and --mirror are only for a K3s that is downloaded', {
      next: 'Add --k3s like, or --k3s stable',
    })
  }
  const isLike = k3s === 'like'
  if (!isLike) checkRelease(k3s)
  const settings = loadInventory(inventory ?? (isLike ? defaultInventory() : exampleInventory()), {
    checkFiles: isLike,
  })
  return async () => {
    const release = isLike ? await versionOfCluster(settings) : k3s
    const wanted = { release, cilium: settings.cilium, mirrors: mirror ?? new Map() }
    using progress = progressOn(process.stderr)
    return await downloadK3s(wanted, `${places.cache}/downloads`, progress)
  }
}

async function versionOfCluster(inventory: Inventory): Promise<string> {
  const { openForReading } = await import('./session.ts')
  await using cluster = openForReading(inventory, terminalOf(process, process.env, true))
  return await runningVersion(cluster.kube, inventory.cluster.name)
}

/**
 * The version of K3s that all nodes of a cluster run.
 * @throws InputError when they run different ones, or one that K3s has not released
 */
export async function runningVersion(kube: Pick<KubeApi, 'list'>, cluster: string): Promise<string> {
  const nodes = await kube.list({ apiVersion: 'v1', kind: 'Node' })
  const versions = new Set(nodes.map((one) => node.parse(one).status.nodeInfo.kubeletVersion))
  const [version = '', ...others] = versions
  if (others.length === 0) return checkRelease(version)
  throw new InputError(`the nodes of ${cluster} run different versions of K3s: ${[...versions].join(', ')}`, {
    next: 'Choose one of them: migrate lab up --k3s VERSION',
  })
}

function progressOn(stream: NodeJS.WriteStream): Progress & Disposable {
  const { live } = terminalOf(process, process.env, true)
  const line = live && stream.isTTY ? liveLine(stream) : null
  return {
    say(text) {
      line?.clear()
      stream.write(`${text}\n`)
    },
    show: (text) => line?.show(text),
    [Symbol.dispose]: () => line?.clear(),
  }
}
