/** Programs that are not installed for the whole machine. They come from the PATH, or else from the user's cache. */
import { mkdirSync, mkdtempSync, renameSync, rmSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { which } from 'zx'
import { cacheFolder } from '../../src/access/program/toolchain.ts'
import { mustRun, run } from '../../src/base/program.ts'

export const helmVersion = '4.2.0'
export const toolsFolder = join(cacheFolder(), 'test-tools')
const helmPrefix = join(toolsFolder, `helm-${helmVersion}`)

export const onPath = (program: string): string | null => which.sync(program, { nothrow: true })

export const helm = onPath('helm') ?? join(helmPrefix, 'bin/helm')
export const promtool = onPath('promtool') ?? join(toolsFolder, 'promtool')

/** Debian has no package of it. */
export async function fetchHelm(): Promise<void> {
  const from = ['--override-channels', '--channel', 'conda-forge', `kubernetes-helm=${helmVersion}`]
  await mustRun(['micromamba', 'create', '--yes', '--quiet', '--prefix', helmPrefix, ...from])
}

/** Out of its package. Up to Debian 12 that is the server's, and installing it would start a Prometheus. */
export async function fetchPromtool(): Promise<void> {
  mkdirSync(dirname(promtool), { recursive: true })
  const cwd = mkdtempSync(`${promtool}.`)
  try {
    await mustRun(['apt-get', 'update', '-q'])
    const hasOwnPackage = (await run(['apt-cache', 'show', 'promtool'])).stdout !== ''
    await mustRun(['apt-get', 'download', '-q', hasOwnPackage ? 'promtool' : 'prometheus'], { cwd })
    await mustRun(['sh', '-c', 'dpkg-deb --extract ./*.deb .'], { cwd })
    renameSync(join(cwd, 'usr/bin/promtool'), promtool)
  } finally {
    rmSync(cwd, { recursive: true })
  }
}
