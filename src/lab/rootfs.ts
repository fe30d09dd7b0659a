import { createHash } from 'node:crypto'
import { chmodSync, existsSync, mkdirSync, readFileSync } from 'node:fs'
import { FailedError } from '../base/errors.ts'
import { run } from '../base/program.ts'
import { shellFile } from '../base/shell-file.ts'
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
]

const recipe = shellFile(import.meta.url, './rootfs-recipe.sh')
const buildScript = shellFile(import.meta.url, './build-rootfs.sh')

/** The path depends on the packages and the recipe, so a change of either builds a new root file system. */
function rootfsPath(): string {
  const hash = createHash('sha256')
    .update(JSON.stringify([release, debianMirror, packages, recipe]))
    .digest('hex')
  return `${places.cache}/rootfs-${hash.slice(0, 12)}`
}

/** Returns the folder of the root file system that all nodes share. Builds it the first time, which takes a minute. */
export async function ensureRootfs(say: (line: string) => void): Promise<string> {
  const path = rootfsPath()
  mkdirSync(places.cache, { recursive: true })
  // The root file system has setuid programs, which nobody else on this machine may run.
  chmodSync(places.cache, 0o700)
  if (existsSync(path)) return path
  const log = `${places.cache}/build.log`
  say(
    `building the root file system of the nodes in ${path}. This happens once: about 300 MB from ${debianMirror} (${release}), one minute`,
  )
  // When two labs start at once, the second waits for the lock, and then finds the folder.
  const locked = ['flock', `${places.cache}/lock`, 'unshare', '--mount', '--propagation', 'slave'] as const
  const args = [path, places.cache, recipe, release, debianMirror, packages.join(',')]
  const { code } = await run([...locked, 'sh', '-eu', '-c', buildScript, 'build-rootfs', ...args])
  if (code !== 0) {
    const tail = readFileSync(log, 'utf8').trim().split('\n').slice(-5).join('\n')
    throw new FailedError(`the root file system could not be built (exit code ${code}):\n${tail}`, {
      next: `Check that this machine reaches ${debianMirror}. The full log: ${log}`,
    })
  }
  return path
}
