import { existsSync, mkdirSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { mustRun, run } from '../../../src/base/program.ts'

/**
 * The path of promtool. If it is missing, it is taken out of Debian's package, because installing that would start a Prometheus.
 * null: there is no apt-get.
 */
export async function findPromtool(): Promise<string | null> {
  if ((await run(['promtool', '--version'])).code === 0) return 'promtool'
  const folder = join(tmpdir(), 'cni-migrate-promtool')
  const program = join(folder, 'usr/bin/promtool')
  if (existsSync(program)) return program
  if (!existsSync('/usr/bin/apt-get')) return null
  mkdirSync(folder, { recursive: true })
  await run(['apt-get', 'update', '-q'])
  await mustRun(['apt-get', 'download', '-q', 'prometheus'], { cwd: folder })
  await mustRun(['sh', '-c', 'dpkg-deb --extract prometheus_*.deb .'], { cwd: folder })
  return program
}
