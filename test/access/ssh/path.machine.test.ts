import { describe, expect, test } from 'vitest'
import { mustRun } from '../../../src/access/ssh/run.ts'
import { asRoot } from '../../../src/access/ssh/sudo.ts'
import { machine } from '../../collect/machine.ts'

const bundled = '/var/lib/rancher/k3s/data/current/bin'

/** Where a command finds a program, on a node whose K3s is installed in /opt/k3s. */
async function pathOf(program: string, setup = ''): Promise<string> {
  const programs = ['/opt/k3s/k3s', ...['k3s', 'ip', 'only-here'].map((name) => `${bundled}/${name}`)]
  const node = machine('n1', {
    files: Object.fromEntries(programs.map((path) => [path, ''])),
    programs: { systemctl: "echo 'ExecStart={ path=/opt/k3s/k3s ; argv[]=/opt/k3s/k3s server ; ignore_errors=no }'" },
    setup: `chmod 755 ${programs.join(' ')}\nmount -t tmpfs none /usr/local/bin\n${setup}`,
  })
  const { line, mark } = asRoot(['sh', '-c', `command -v ${program}`], undefined, { kind: 'none' })
  const { stdout } = await mustRun(node, { argv: ['sh', '-c', line], mode: 'read', timeoutMs: 30_000 })
  return stdout.replace(mark, '').trim()
}

describe('programs of a command', () => {
  test("are the host's, and K3s' where the host has none", async () => {
    expect(await pathOf('ip')).not.toContain(bundled)
    expect(await pathOf('only-here')).toBe(`${bundled}/only-here`)
  })

  test("K3s' ip replaces BusyBox's", async () => {
    expect(await pathOf('ip', 'ln -s /bin/busybox /mnt/bin/ip')).toBe(`${bundled}/ip`)
  })

  test('k3s is the installed one, also outside PATH', async () => {
    expect(await pathOf('k3s')).toBe('/opt/k3s/k3s')
  })
})
