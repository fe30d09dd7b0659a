import { type Command, InvalidArgumentError, Option } from 'commander'
import type { KubeApi } from '../access/kube/api.ts'
import { node } from '../access/kube/objects.ts'
import type { Mirrors } from '../access/web.ts'
import { InputError } from '../base/errors.ts'
import { loadInventory } from '../inventory/load.ts'
import type { CiliumSettings, Inventory } from '../inventory/schema.ts'
import { labDatastores } from '../lab/datastores.ts'
import { readChart } from '../lab/download/chart.ts'
import { downloadK3s, downloadOneImage, giveFiles } from '../lab/download/download.ts'
import type { Progress } from '../lab/download/file.ts'
import type { Image } from '../lab/download/image.ts'
import { checkRelease, isRelease, isVersion } from '../lab/download/k3s-release.ts'
import { addHost, hostNames } from '../lab/hosts/choice.ts'
import { hasKit, type LabK3s, projectKit, readKit } from '../lab/kit.ts'
import type { LabOptions } from '../lab/lab.ts'
import { places } from '../lab/layout.ts'
import { checkRealK3s, type RealK3s } from '../lab/real-k3s.ts'
import { defaultCilium } from '../lab/state.ts'
import { addVm, debianKernels, defaultKernel } from '../lab/vm/choice.ts'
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

type Defaults = Readonly<Record<'servers' | 'agents' | 'datastore' | 'iptables' | 'host' | 'k3s', string>>

const kernelNames = Object.entries(debianKernels)
  .map(([name, { linux }]) => `${name} (Linux ${linux})`)
  .join(', ')

/** The options that `lab up` and `rehearse` share. @param defaults as the help says them */
export function withLabOptions(command: Command, defaults: Defaults): Command {
  return command
    .option('--servers <n>', `number of servers (default: ${defaults.servers})`, count)
    .option('--agents <n>', `number of agents (default: ${defaults.agents})`, count)
    .addOption(
      new Option('--datastore <kind>', `datastore of K3s (default: ${defaults.datastore})`).choices(labDatastores),
    )
    .addOption(
      new Option('--iptables <backend>', `iptables backend of the nodes (default: ${defaults.iptables})`).choices([
        'nft',
        'legacy',
      ]),
    )
    .addOption(
      new Option(
        '--vm <node[=kernel]>',
        `make this node (s1, a1, ... or all) a virtual machine. Its kernel: ${kernelNames}, or a file (default: ${defaultKernel}). Can be repeated`,
      ).argParser(addVm),
    )
    .addOption(
      new Option(
        '--host <node=kind>',
        `give this node (s1, a1, ... or all) the network manager and firewall of another system: ${hostNames.join(', ')}. ubuntu-like has netplan and ufw, rhel-like has NetworkManager and firewalld. Both are still Debian 12 (default: ${defaults.host}). Can be repeated`,
      ).argParser(addHost),
    )
    .option(
      '--k3s <release>',
      `K3s to download: a version, a channel (stable, latest, v1.34), or "like": the version of your cluster. With --images, a file: the k3s program. Or the folder of a stand-in for K3s (default: ${defaults.k3s})`,
    )
    .addOption(
      new Option('--mirror <host=url>', 'download from this URL in place of https://HOST. Can be repeated').argParser(
        addMirror,
      ),
    )
    .option('--images <dir>', 'for use without a network: a folder with the image archives of K3s and Cilium')
    .option('--chart <file>', "for use without a network: Cilium's Helm chart, as a .tgz file")
}

/** Digits only: `Number` would also accept "", "1e1" and "0x2". The lab checks how many are possible. */
function count(text: string): number {
  if (/^\d{1,4}$/.test(text)) return Number(text)
  throw new InputError(`"${text}" is not a number of nodes`, { next: 'Use a number, such as: --servers 3' })
}

function addMirror(text: string, others: Mirrors = new Map()): Mirrors {
  const [, host = '', address = ''] = /^([^=/]+)=(https?:\/\/.+)$/.exec(text) ?? []
  const url = URL.parse(address)
  if (url === null) throw new InvalidArgumentError('expected HOST=URL, such as quay.io=https://mirror.example.org')
  // Every user of this machine can read the arguments of a program.
  if (url.username !== '' || url.password !== '') throw new InvalidArgumentError('expected a URL without a password')
  return new Map([...others, [host, url]])
}

/** A K3s from files, or a kit. undefined: the options name none. */
export async function localK3s({ k3s, images, chart }: K3sFlags): Promise<LabK3s | undefined> {
  if (images === undefined && chart === undefined) {
    // A folder that happens to be called "stable" is not run as root.
    const isPath = k3s !== undefined && k3s !== 'like' && !isRelease(k3s)
    return isPath && hasKit(k3s) ? readKit(k3s) : undefined
  }
  if (k3s === undefined || images === undefined) {
    throw new InputError('--k3s FILE and --images must be used together, because the nodes reach no registry', {
      next: 'Add both: --k3s FILE --images DIR',
    })
  }
  const real = checkRealK3s(k3s, images)
  return chart === undefined ? real : { ...real, chart: await readChart(chart) }
}

/**
 * For `lab up`. Without options it is the project's kit, where there is one.
 * @returns a function for a K3s that must be downloaded
 */
export async function chosenK3s(
  flags: K3sFlags & Pick<LabOptions, 'vm' | 'host' | 'flannelBackend' | 'dualStack'>,
): Promise<NonNullable<LabOptions['k3s']>> {
  const { k3s, inventory, mirror } = flags
  const local = await localK3s(flags)
  if (local !== undefined) return local
  const hasHabits = [...(flags.host?.values() ?? [])].some((kind) => kind !== 'plain')
  const needsRelease =
    flags.vm !== undefined || hasHabits || flags.dualStack || (flags.flannelBackend ?? 'vxlan') !== 'vxlan'
  const kit = k3s === undefined && !needsRelease ? projectKit() : undefined
  if (kit !== undefined) {
    if (inventory === undefined && mirror === undefined) return kit
    throw new InputError('-i and --mirror work only if migrate downloads K3s', {
      next: 'Add --k3s like, or --k3s stable',
    })
  }
  const release = k3s ?? (inventory === undefined ? 'stable' : 'like')
  if (release === 'like') {
    const cluster = loadInventory(inventory ?? defaultInventory(), { checkFiles: true })
    return async () => await download(await versionOfCluster(cluster), cluster.cilium, mirror)
  }
  checkRelease(release)
  const cilium = inventory === undefined ? defaultCilium : loadInventory(inventory, { checkFiles: false }).cilium
  return () => download(release, cilium, mirror)
}

const downloadsFolder = `${places.cache}/downloads`

export async function download(
  release: string,
  cilium: Pick<CiliumSettings, 'version' | 'chart'>,
  mirrors: Mirrors = new Map(),
): Promise<RealK3s> {
  using progress = progressOn(process.stderr)
  return await downloadK3s({ release, cilium, mirrors }, downloadsFolder, progress)
}

export async function archiveOf(image: Image, mirrors: Mirrors = new Map()): Promise<string> {
  using progress = progressOn(process.stderr)
  return await downloadOneImage(image, mirrors, downloadsFolder, progress)
}

async function versionOfCluster(inventory: Inventory): Promise<string> {
  const { openForReading } = await import('./session.ts')
  await using cluster = openForReading(inventory, terminalOf(process, process.env, true))
  return await runningVersion(cluster.kube, inventory.cluster.name)
}

export async function runningVersion(kube: Pick<KubeApi, 'list'>, cluster: string): Promise<string> {
  const nodes = await kube.list({ apiVersion: 'v1', kind: 'Node' })
  return onlyVersion(
    nodes.map((one) => node.parse(one).status.nodeInfo.kubeletVersion),
    cluster,
  )
}

/**
 * The version of K3s that all nodes of a cluster run.
 * @throws InputError when they run different ones, or one that K3s has not released
 */
export function onlyVersion(ofNodes: readonly string[], cluster: string): string {
  const [version = '', ...others] = new Set(ofNodes)
  if (others.length > 0) {
    throw new InputError(`the nodes of ${cluster} run different versions of K3s: ${[version, ...others].join(', ')}`, {
      next: 'Choose one of them: --k3s VERSION',
    })
  }
  if (isVersion(version)) return version
  throw new InputError(`${cluster} runs K3s ${version}, which is not a release that can be downloaded`, {
    next: `Name a release: --k3s VERSION. Or ${giveFiles}`,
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
