import { execFileSync } from 'node:child_process'
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test } from 'vitest'
import { fetchFile, readFile, removeFile, writeFileAtomic } from '../../../src/access/ssh/files.ts'
import { mustRun, script } from '../../../src/access/ssh/run.ts'
import { shellFile } from '../../../src/base/shell-file.ts'
import { networkGuards } from '../../../src/changes/guard/network-guards.ts'
import { firedText } from '../../../src/changes/guard/under-guard.ts'
import { collect } from '../../../src/collect/collect.ts'
import { localNode } from '../../access/ssh/local-node.ts'
import { machine } from '../../collect/machine.ts'
import { userlands } from './userlands.ts'

const text = (path: string) => shellFile(import.meta.url, `../../../src/${path}`)

function nodeWith(into: (folder: string) => string) {
  const node = localNode()
  onTestFinished(node.remove)
  execFileSync('sh', ['-c', into(node.bin)])
  const folder = join(node.varLib, 'cni-migrate/r1/guard')
  const leaveGuard = (files: Record<string, string>) => {
    mkdirSync(folder, { recursive: true })
    for (const [name, content] of Object.entries({ armed: '', ...files })) writeFileSync(join(folder, name), content)
  }
  return { node, folder, leaveGuard, guards: networkGuards({ get: () => node }) }
}

describe.each(userlands)('a node with $name', ({ into }) => {
  test('files are written, read, fetched and removed', async () => {
    const { node } = nodeWith(into)
    const [path, copy] = ['/var/lib/own/config.yaml', join(node.root, 'copy')]
    mkdirSync(join(node.varLib, 'own'))
    const bytes = Buffer.from('a: 1\n'.repeat(100))
    const { sha256 } = await writeFileAtomic(node, path, bytes, {
      expectedSha256Before: null,
      mode: 0o640,
      uid: 0,
      gid: 0,
    })
    expect(await readFile(node, path)).toMatchObject({ bytes, mode: 0o640 })
    await fetchFile(node, path, copy)
    expect(readFileSync(copy)).toEqual(bytes)
    await removeFile(node, path, sha256, true)
    expect(readdirSync(node.varLib)).toEqual([])
  })

  test('a lock is taken once', async () => {
    const { node } = nodeWith(into)
    const take = async (owner: string) => {
      const command = script('lock', text('access/ssh/take-lock.sh'), ['/var/lib/own', owner])
      return (await mustRun(node, { ...command, mode: 'write', timeoutMs: 30_000 })).stdout.trim()
    }
    expect([await take('first'), await take('second')]).toEqual(['taken', 'first'])
  })

  test('fire.sh records when the guard fired, and what it did', async () => {
    const { node, folder, leaveGuard, guards } = nodeWith(into)
    leaveGuard({ restore: 'echo "done: it"', seconds: '120' })
    const beforeMs = Date.now()
    await mustRun(node, {
      ...script('fire', text('changes/guard/fire.sh'), [folder]),
      mode: 'write',
      timeoutMs: 30_000,
    })
    expect(await guards.look('n1', 'r1')).toMatchObject({ kind: 'fired', whole: true, done: ['it'] })
    const atMs = Number(readFileSync(join(folder, 'at'), 'utf8'))
    expect(atMs).toBeGreaterThan(beforeMs - 1000)
    expect(atMs).toBeLessThanOrEqual(Date.now())
  })

  test('the facts are the same as with the programs of this machine', async () => {
    const read = async (setup: string) => {
      const config = '/etc/rancher/k3s/config.yaml'
      const node = machine('n1', {
        files: {
          [config]: 'token: hunter2\nflannel-iface: eth1\n',
          '/var/lib/cni/networks/cbr0/10.42.0.7': 'abc',
          '/var/lib/rancher/k3s/agent/etc/flannel/a b.json': '{}',
        },
        programs: {
          k3s: 'echo k3s version v1.34.1+k3s1',
          systemctl: `case $1 in
list-unit-files) echo k3s.service enabled ;;
show) printf '%s\\n' 'ExecStart={ path=/usr/local/bin/k3s ; argv[]=/usr/local/bin/k3s server --token hunter2 ; ignore_errors=no }' \\
  ActiveState=active SubState=running Result=success UnitFileState=enabled FragmentPath=/etc/k3s.service MainPID=1 KillMode=process ;;
*) echo inactive ;; esac`,
        },
        setup: `iptables-nft -A INPUT -s 192.0.2.1 -j DROP; ipset create own hash:ip initval 0x1\n${setup}`,
      })
      const options = {
        address: '127.0.0.1',
        clock: { nowMs: Date.now, sleep: async () => {} },
      }
      const families = ['host', 'unit', 'k3s', 'netfilter', 'network', 'cni', 'kernel', 'guards'] as const
      const { host, clockOffsetMs: _offset, ...others } = await collect(node, families, options)
      return { ...others, os: host.os, disks: host.disks.map(({ path }) => path) }
    }
    const facts = await read(into('/mnt/bin'))
    expect(facts).toEqual(await read(''))
    expect(JSON.stringify(facts)).not.toContain('hunter2')
  })
})

test.each([
  ['1763719200123456789\n', 'at 10:00:00 UTC'],
  ['17637192001234567\n', 'at 10:00:00 UTC'],
  ['', 'at an unknown time'],
  ['\0\0 no\ntime', 'at an unknown time'],
])('a guard whose record is %j fired %s', async (at, said) => {
  const { folder, leaveGuard, guards } = nodeWith(() => ':')
  leaveGuard({ at, ended: at })
  execFileSync('ln', ['-s', 'fired', join(folder, 'decided')])
  const state = await guards.look('n1', 'r1')
  expect(state.kind === 'fired' && firedText(state, 'n1')).toBe(`n1: its guard timer fired ${said}`)
})
