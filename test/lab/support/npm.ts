import { dirname } from 'node:path'
import { mustRun } from '../../../src/base/program.ts'

/** Of the clone only its Node: a missing dependency must not be found there. */
export const PATH = [
  dirname(process.execPath),
  ...(process.env.PATH ?? '').split(':').filter((one) => !one.includes('node_modules')),
].join(':')
export const npm = (cwd: string, ...args: string[]) =>
  mustRun(['npm', ...args, '--no-audit', '--no-fund', '--prefer-offline'], { cwd, env: { PATH } })
