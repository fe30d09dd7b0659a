import { createHash } from 'node:crypto'
import { chmodSync, existsSync, mkdirSync, readFileSync } from 'node:fs'
import { FailedError } from '../base/errors.ts'
import { run } from '../base/program.ts'
import { shellFile } from '../base/shell-file.ts'
import type { Additions } from './hosts/kinds.ts'
import { places } from './layout.ts'

const release = 'bookworm'
export const debianMirror = 'http://deb.debian.org/debian'

const packages = [
  'systemd',
  'systemd-sysv',
  'dbus',
  'openssh-server',
  'sudo',
  'procps',
  'kmod',
  'curl',
  'ca-certificates',
  'iproute2',
  'iptables',
  'ipset',
  'conntrack',
  'nftables',
  'bpftool',
  'iputils-ping',
  'etcd-server',
  'etcd-client',
  // For Node.js, which runs the stand-in.
  'libatomic1',
]

const recipe = shellFile(import.meta.url, './rootfs-recipe.sh')
const buildScript = shellFile(import.meta.url, './build-rootfs.sh')
const variantScript = shellFile(import.meta.url, './hosts/build-variant.sh')

/** The path depends on what it is made of, so a change of a package or a recipe builds a new root file system. */
function pathOf(name: string, madeOf: readonly unknown[]): string {
  return `${places.cache}/${name}-${createHash('sha256').update(JSON.stringify(madeOf)).digest('hex').slice(0, 12)}`
}

/** Returns the folder of the root file system that all nodes share. Builds it the first time, which takes a minute. */
export async function ensureRootfs(say: (line: string) => void): Promise<string> {
  const path = pathOf('rootfs', [release, debianMirror, packages, recipe])
  mkdirSync(places.cache, { recursive: true })
  // The root file system has setuid programs, which nobody else on this machine may run.
  chmodSync(places.cache, 0o700)
  if (existsSync(path)) return path
  say(
    `building the root file system of the nodes in ${path}. The build happens once: it downloads about 300 MB from ${debianMirror} (${release}), and takes one minute`,
  )
  await build([], buildScript, [path, places.cache, recipe, release, debianMirror, packages.join(',')])
  return path
}

/** Returns the folder of a copy of the common root file system, with these additions. Builds it the first time. */
export async function ensureVariant(
  common: string,
  name: string,
  { packages, recipes }: Additions,
  say: (line: string) => void,
): Promise<string> {
  const path = pathOf(name, [common, packages, recipes])
  if (existsSync(path)) return path
  say(`building a root file system in ${path}. This happens once: ${packages.join(', ')} from ${debianMirror}`)
  const alone = ['--pid', '--fork', '--kill-child']
  await build(alone, variantScript, [path, places.cache, common, packages.join(' '), ...recipes])
  return path
}

/** @param unshare more options of that program */
async function build(unshare: readonly string[], script: string, args: readonly string[]): Promise<void> {
  // When two labs start at once, the second waits for the lock, and then finds the folder.
  const locked = ['flock', `${places.cache}/lock`, 'unshare', '--mount', '--propagation', 'slave', ...unshare] as const
  const { code } = await run([...locked, 'sh', '-eu', '-c', script, 'build-rootfs', ...args])
  if (code === 0) return
  const log = `${places.cache}/build.log`
  const tail = readFileSync(log, 'utf8').trim().split('\n').slice(-5).join('\n')
  throw new FailedError(`the root file system could not be built (exit code ${code}):\n${tail}`, {
    next: `Check that this machine reaches ${debianMirror}. The full log: ${log}`,
  })
}
