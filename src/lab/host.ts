import { existsSync, readFileSync } from 'node:fs'
import { FailedError, InputError } from '../base/errors.ts'
import { mustRun } from '../base/program.ts'

/** Calls `ready` again and again until it returns a value. @throws FailedError with `waitingFor` when the time is up */
export async function waitUntil<T>(
  what: { waitingFor: () => string; timeoutMs: number; everyMs?: number },
  ready: () => Promise<T | undefined> | T | undefined,
): Promise<T> {
  const deadline = performance.now() + what.timeoutMs
  for (;;) {
    const value = await ready()
    if (value !== undefined) return value
    if (performance.now() > deadline) {
      throw new FailedError(`waited ${Math.round(what.timeoutMs / 1000)} s for ${what.waitingFor()}`)
    }
    await new Promise((resolve) => setTimeout(resolve, what.everyMs ?? 100))
  }
}

/** Debian packages, each with a file that it installs, or several alternatives with `|` between them. */
export type Packages = readonly (readonly [name: string, files: string])[]

export const missingPackages = (packages: Packages): string[] =>
  packages.filter(([, files]) => !files.split('|').some(existsSync)).map(([name]) => name)

export const hostPackages: Packages = [
  ['debootstrap', '/usr/sbin/debootstrap'],
  ['debian-archive-keyring', '/usr/share/keyrings/debian-archive-keyring.gpg'],
  ['systemd-container', '/usr/bin/systemd-nspawn'],
  ['iproute2', '/usr/sbin/ip|/sbin/ip|/usr/bin/ip'],
  ['openssh-client', '/usr/bin/ssh-keyscan'],
  ['util-linux', '/usr/bin/nsenter'],
  ['procps', '/usr/sbin/sysctl|/sbin/sysctl'],
  ['kmod', '/usr/sbin/modprobe|/sbin/modprobe'],
]

/** Whether this machine can run practice nodes: containers with their own systemd, networks and mounts. */
export const canRunNodes = (): boolean => process.platform === 'linux' && process.getuid?.() === 0

/** @throws InputError unless this is Linux, and the user root */
export function requireRoot(): void {
  if (!canRunNodes()) {
    throw new InputError('the practice cluster consists of Linux containers, so it needs Linux and root', {
      next: 'Run it as root on Debian or Ubuntu. With sudo, put this before the command: sudo env "PATH=$PATH"',
    })
  }
}

/** Installs the packages and loads the kernel modules that the practice cluster needs on this machine. */
export async function prepareHost(say: (line: string) => void): Promise<void> {
  requireRoot()
  await installMissing(hostPackages, 'they build and run the nodes', say)
  await loadModules(say)
}

/**
 * Installs missing Debian packages with apt-get.
 * @throws InputError when something is missing and there is no apt-get
 */
export async function installMissing(packages: Packages, why: string, say: (line: string) => void): Promise<void> {
  const missing = missingPackages(packages)
  if (missing.length === 0) return
  if (!existsSync('/usr/bin/apt-get')) {
    throw new InputError(`these packages are missing on this machine: ${missing.join(', ')}`, {
      next: 'Install these packages yourself: migrate can install them only with apt-get.',
    })
  }
  say(`installing ${missing.join(', ')} with apt-get: ${why}`)
  const env = { DEBIAN_FRONTEND: 'noninteractive' }
  await mustRun(['apt-get', 'update', '-q'], { env })
  // Unattended upgrades may hold the lock.
  const patiently = ['-o', 'DPkg::Lock::Timeout=300']
  await mustRun(['apt-get', 'install', '-q', '-y', '--no-install-recommends', ...patiently, ...missing], { env })
}

/** Nodes cannot load kernel modules. The kernel loads others by itself when they are first used. */
export const missingModules = (): ('overlay' | 'br_netfilter')[] => [
  ...(/\boverlay$/m.test(readFileSync('/proc/filesystems', 'utf8')) ? [] : (['overlay'] as const)),
  ...(existsSync('/proc/sys/net/bridge') ? [] : (['br_netfilter'] as const)),
]

async function loadModules(say: (line: string) => void): Promise<void> {
  const missing = missingModules()
  if (missing.includes('overlay')) {
    say('loading the kernel module overlay, so that the nodes can share one root file system')
    await mustRun(['modprobe', 'overlay'])
  }
  if (missing.includes('br_netfilter')) {
    say(
      'loading the kernel module br_netfilter, which K3s nodes need. Filtering by br_netfilter is switched off for the bridges of this machine',
    )
    await mustRun(['modprobe', 'br_netfilter'])
    // Each network namespace has its own setting. It stays on in the nodes, where the default is 1.
    const off = ['iptables', 'ip6tables', 'arptables'].map((table) => `net.bridge.bridge-nf-call-${table}=0`)
    await mustRun(['sysctl', '-q', '-w', ...off])
  }
}
