import { existsSync } from 'node:fs'
import { dirname } from 'node:path'
import { fileURLToPath } from 'node:url'
import { mustRun, run } from '../../src/base/program.ts'

/**
 * The folder of a real helm: that on PATH, else one from conda-forge, which is installed into the clone with micromamba.
 * null: this machine has neither.
 */
export async function folderOfHelm(): Promise<string | null> {
  const onPath = (await run(['sh', '-c', 'command -v helm'])).stdout.trim()
  if (onPath !== '') return dirname(onPath)
  const prefix = fileURLToPath(new URL('../../node_modules/.cache/helm', import.meta.url))
  if (existsSync(`${prefix}/bin/helm`)) return `${prefix}/bin`
  if ((await run(['micromamba', '--version'])).code !== 0) return null
  await mustRun([
    'micromamba',
    'create',
    '--yes',
    '--quiet',
    '--prefix',
    prefix,
    '--channel',
    'conda-forge',
    'kubernetes-helm',
  ])
  return `${prefix}/bin`
}
