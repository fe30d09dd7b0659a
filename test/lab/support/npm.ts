import { dirname, join } from 'node:path'
import { mustRun } from '../../../src/base/program.ts'
import { toolVersion } from '../../../src/base/version.ts'

/** Of the clone only its Node: a missing dependency must not be found there. */
export const PATH = [
  dirname(process.execPath),
  ...(process.env.PATH ?? '').split(':').filter((one) => !one.includes('node_modules')),
].join(':')
export const npm = (cwd: string, ...args: string[]) =>
  mustRun(['npm', ...args, '--no-audit', '--no-fund', '--prefer-offline'], { cwd, env: { PATH } })

/** Packs and installs this clone as the README says, but into a folder. @returns the folder of its commands */
export async function installPackage(folder: string): Promise<string> {
  await npm(join(import.meta.dirname, '../../..'), 'pack', '--pack-destination', folder)
  await npm(folder, 'install', '--global', '--prefix', folder, `./cni-migrate-${toolVersion()}.tgz`)
  return join(folder, 'bin')
}
