/** Programs that are not installed for the whole machine. They come from the PATH, or else from the user's cache. */
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { which } from 'zx'
import { cacheFolder } from '../../src/access/program/toolchain.ts'
import { mustRun, run } from '../../src/base/program.ts'

export const helmVersion = '4.2.0'
export const toolsFolder = join(cacheFolder(), 'test-tools')
const helmPrefix = join(toolsFolder, `helm-${helmVersion}`)

export const onPath = (program: string): string | null => which.sync(program, { nothrow: true })

export const helm = onPath('helm') ?? join(helmPrefix, 'bin/helm')

const promtoolRoot = join(toolsFolder, 'prometheus')
export const promtool = onPath('promtool') ?? join(promtoolRoot, 'usr/bin/promtool')

/** What stands before the paths of OpenSSH's server. */
export const sshdRoot = existsSync('/usr/sbin/sshd') ? '' : join(toolsFolder, 'openssh-server')
export const sshd = `${sshdRoot}/usr/sbin/sshd`

const busyboxRoot = join(toolsFolder, 'busybox')
/** Later packages have it in /usr. */
export const busybox = (): string | undefined =>
  ['bin', 'usr/bin'].map((folder) => join(busyboxRoot, folder, 'busybox')).find(existsSync)

/** Debian has no package of it. */
export async function fetchHelm(): Promise<void> {
  const from = ['--override-channels', '--channel', 'conda-forge', `kubernetes-helm=${helmVersion}`]
  await mustRun(['micromamba', 'create', '--yes', '--quiet', '--prefix', helmPrefix, ...from])
}

/** Unpacks Debian's packages into a folder, and installs nothing. `packages` is asked after apt has its lists. */
async function unpack(folder: string, packages: () => Promise<readonly string[]>): Promise<void> {
  mkdirSync(toolsFolder, { recursive: true })
  const cwd = mkdtempSync(`${folder}.`)
  try {
    await mustRun(['apt-get', 'update', '-q'])
    await mustRun(['apt-get', 'download', '-q', ...(await packages())], { cwd })
    await mustRun(['sh', '-ec', 'for package in *.deb; do dpkg-deb --extract "$package" root; done'], { cwd })
    renameSync(join(cwd, 'root'), folder)
  } finally {
    rmSync(cwd, { recursive: true })
  }
}

/** Up to Debian 12 it is in the server's package, and installing that would start a Prometheus. */
export const fetchPromtool = (): Promise<void> =>
  unpack(promtoolRoot, async () => [(await run(['apt-cache', 'show', 'promtool'])).stdout ? 'promtool' : 'prometheus'])

const monitoringRoot = join(toolsFolder, 'monitoring')

/** The paths of Prometheus and node_exporter. Only one slow test needs them, so it fetches them itself. */
export async function monitoringPrograms(): Promise<string[]> {
  const names = ['prometheus', 'prometheus-node-exporter']
  if (!existsSync(monitoringRoot)) await unpack(monitoringRoot, async () => names)
  return names.map((name) => join(monitoringRoot, 'usr/bin', name))
}

/** With the libraries that this machine lacks. Installing it would open port 22. */
export const fetchSshd = (): Promise<void> =>
  unpack(sshdRoot, async () => {
    const wouldDo = await mustRun(['apt-get', 'install', '--simulate', '--no-install-recommends', 'openssh-server'])
    return wouldDo.match(/(?<=^Inst )\S+/gm) ?? []
  })

/** The machine's own may be busybox-static, whose shell runs its own `ip` whatever the PATH says. */
export const fetchBusybox = (): Promise<void> => unpack(busyboxRoot, async () => ['busybox'])

export const ufwRoot = join(toolsFolder, 'ufw')
/** Installing it would add a service that starts at boot. */
export const fetchUfw = (): Promise<void> => unpack(ufwRoot, async () => ['ufw'])
