/** helm, where it is found: on this machine, or in K3s' own image on a server. It never talks to the cluster. */
import { randomBytes } from 'node:crypto'
import { mkdtempDisposable, readdir, readFile, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Node } from '../../access/ssh/node.ts'
import { FailedError } from '../../base/errors.ts'
import { type Ended, run } from '../../base/program.ts'
import { shellFile } from '../../base/shell-file.ts'
import type { NodeFacts } from '../../model/facts/facts.ts'

/** Both throw a MigrateError when helm can't be asked. */
export interface Helm {
  where: string
  pull(repo: string, version: string): Promise<Uint8Array>
  /** Runs helm with these arguments and the chart, once for each line of values, which it gets on stdin. */
  each(args: readonly string[], chart: Uint8Array, values: readonly string[]): Promise<Ended[]>
}

/** A network that drops packets must not hold a plan up for helm's own two minutes. */
const pullSeconds = 20
/** One takes a second on a small machine. */
const renderSeconds = 30

export const lastLine = (text: string): string => (text.trim().split('\n').at(-1) ?? '').slice(0, 300)

const newFolder = () => mkdtempDisposable(join(tmpdir(), 'cni-migrate-chart-'))

async function runHere(args: readonly string[], seconds: number, stdin = ''): Promise<Ended> {
  const signal = AbortSignal.timeout(seconds * 1000)
  const ended = await run(['helm', ...args], { stdin, signal })
  if (ended.code === 127) throw new FailedError('there is no helm on your PATH')
  if (signal.aborted) throw new FailedError(`helm ${args[0]} did not end in ${seconds} s`)
  return ended
}

export const helmHere: Helm = {
  where: 'this machine',
  async pull(repo, version) {
    await using folder = await newFolder()
    const args = ['pull', 'cilium', '--repo', repo, '--version', version, '--destination', folder.path]
    const { code, stderr } = await runHere(args, pullSeconds)
    const [file] = await readdir(folder.path)
    if (code !== 0 || file === undefined) throw new FailedError(`helm pull: ${lastLine(stderr)}`)
    return await readFile(join(folder.path, file))
  },
  async each(args, chart, values) {
    await using folder = await newFolder()
    const file = join(folder.path, 'chart.tgz')
    await writeFile(file, chart)
    return await Promise.all(values.map((one) => runHere([...args, file], renderSeconds * values.length, one)))
  },
}

const pullScript = shellFile(import.meta.url, './pull.sh')
const renderScript = shellFile(import.meta.url, './render.sh')

/**
 * K3s' helm controller has used it on this node, for Traefik or another chart. It is never pulled for a plan.
 * Only K3s' own repository counts: any pod can bring an image called klipper-helm onto the node.
 */
function helmImageOf({ images, k3s }: NodeFacts): string | undefined {
  const repository = `${k3s.flags['system-default-registry']?.value || 'docker.io'}/rancher/klipper-helm:`
  return images
    ?.filter((image) => image.startsWith(repository) && /^\w[\w./:-]*$/.test(image))
    .toSorted((a, b) => a.localeCompare(b, 'en', { numeric: true }))
    .at(-1)
}

const hostNetwork = [
  '--net-host',
  ...['/etc/resolv.conf', '/etc/hosts'].flatMap((file) => [
    '--mount',
    `type=bind,src=${file},dst=${file},options=rbind:ro`,
  ]),
]

/** null: the server lacks the image. */
export function helmOn(node: Node, facts: NodeFacts): Helm | null {
  const image = helmImageOf(facts)
  if (image === undefined) return null
  const snapshotter = facts.k3s.flags.snapshotter?.value

  /** The container writes only to its own memory, and is gone afterwards: so this counts as reading. */
  async function inContainer(options: string[], seconds: number, text: string, args: readonly string[], stdin = '') {
    const outcome = await node.run({
      argv: [
        'k3s',
        'ctr',
        'run',
        '--rm',
        '--read-only',
        '--env',
        'HOME=/tmp',
        ...options,
        '--mount',
        'type=tmpfs,src=tmpfs,dst=/tmp,options=mode=1777',
        ...(typeof snapshotter === 'string' ? [`--snapshotter=${snapshotter}`] : []),
        image ?? '',
        `cni-migrate-helm-${randomBytes(4).toString('hex')}`,
        // The first process of a container ignores signals, and timeout may become its command.
        'sh',
        '-c',
        'timeout -s KILL "$@"; exit',
        'helm',
        String(seconds),
        'sh',
        '-c',
        text,
        'helm',
        ...args,
      ],
      stdin,
      mode: 'read',
      timeoutMs: (seconds + 30) * 1000,
      maxOutputBytes: 64 * 1024 ** 2,
    })
    if (outcome.kind === 'exited' && outcome.code === 0) return outcome.stdout
    const isLate = outcome.kind === 'exited' && outcome.code === 137
    const said = outcome.kind === 'unknown' ? outcome.reason : lastLine(outcome.stderr)
    throw new FailedError(isLate ? `helm did not end in ${seconds} s` : said || 'helm failed without a message')
  }

  return {
    where: node.name,
    pull: async (repo, version) =>
      Buffer.from(await inContainer(hostNetwork, pullSeconds, pullScript, [repo, version]), 'base64'),
    async each(args, chart, values) {
      const stdin = `${[Buffer.from(chart).toString('base64'), ...values].join('\n')}\n`
      const count = values.length
      const lines = (await inContainer([], renderSeconds * count, renderScript, [String(count), ...args], stdin)).split(
        '\n',
      )
      return values.map((_, at) => {
        const [code = '', ...texts] = lines[at]?.split(' ', 3) ?? []
        if (!/^\d{1,3}$/.test(code)) throw new FailedError("helm's answer is incomplete")
        const [stdout = '', stderr = ''] = texts.map((text) => Buffer.from(text, 'base64').toString())
        return { code: Number(code), stdout, stderr }
      })
    },
  }
}
