import { mkdirSync } from 'node:fs'
import { mustRun } from '../../src/base/program.ts'
import { shellFile } from '../../src/base/shell-file.ts'
import { toolsFolder } from './tools.ts'

/** Has Debian 11's packages of iptables 1.8.7, the version of Ubuntu 22.04, and their files in `root`. */
export const oldIptables = `${toolsFolder}/iptables-1.8.7`

export async function downloadOldIptables(): Promise<void> {
  mkdirSync(toolsFolder, { recursive: true })
  const script = shellFile(import.meta.url, './old-iptables.sh')
  await mustRun(['sh', '-eu', '-c', script, 'old-iptables', oldIptables])
}
