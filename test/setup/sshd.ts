/** OpenSSH's server: this machine's, or else out of its package. Installing that would open port 22. */
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync } from 'node:fs'
import { mustRun } from '../../src/base/program.ts'
import { toolsFolder } from './tools.ts'

/** What stands before its paths, such as /usr/sbin/sshd. */
export const sshdRoot = existsSync('/usr/sbin/sshd') ? '' : `${toolsFolder}/openssh-server`
export const sshd = `${sshdRoot}/usr/sbin/sshd`

/** With the libraries that this machine lacks. */
export async function downloadSshd(): Promise<void> {
  mkdirSync(toolsFolder, { recursive: true })
  const cwd = mkdtempSync(`${sshdRoot}.`)
  try {
    await mustRun(['apt-get', 'update', '-q'])
    const wouldDo = await mustRun(['apt-get', 'install', '--simulate', '--no-install-recommends', 'openssh-server'])
    const packages = wouldDo.match(/(?<=^Inst )\S+/gm) ?? []
    await mustRun(['apt-get', 'download', '-q', ...packages], { cwd })
    await mustRun(['sh', '-ec', 'for package in *.deb; do dpkg-deb --extract "$package" root; done'], { cwd })
    renameSync(`${cwd}/root`, sshdRoot)
  } finally {
    rmSync(cwd, { recursive: true })
  }
}
