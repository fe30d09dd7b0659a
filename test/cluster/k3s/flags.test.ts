import { expect, it } from 'vitest'
import type { Command, Node } from '../../../src/access/ssh/node.ts'
import { describeCommand } from '../../../src/access/ssh/run.ts'
import { textOf } from '../../../src/access/ssh/text.ts'
import { effectiveFlags } from '../../../src/cluster/k3s/effective-flags.ts'
import { flagsEditable } from '../../../src/cluster/k3s/flag-checks.ts'
import { editUnit, editYaml, dropInPath as ownDropIn } from '../../../src/cluster/k3s/flag-edits.ts'
import { k3sFlags } from '../../../src/cluster/k3s/flags.ts'
import { sha256 } from '../../../src/engine/json.ts'
import type { TaskContext } from '../../../src/engine/model.ts'
import type { World } from '../../../src/model/steps/world.ts'
import { toDoText } from '../../../src/report/status-text.ts'
import { someFacts } from '../../support/some-facts.ts'

const dropInPath = ownDropIn()
const flags = { 'flannel-backend': 'none', 'disable-network-policy': 'true' }

it('writes a drop-in when no file sets the flags', () => {
  const facts = someFacts()
  const change = k3sFlags.diff(facts, 's1', { flags })
  expect(change?.files.map((file) => [file.path, file.kind, file.before])).toEqual([[dropInPath, 'drop-in', null]])
  if (!change) throw new Error('no change')
  expect(k3sFlags.diff(k3sFlags.predict(facts, 's1', change), 's1', { flags })).toBeNull()
})

it('edits an argument in the unit, and leaves config.yaml alone', () => {
  const facts = someFacts()
  const { k3s, unit } = facts.nodes.s1 ?? {}
  if (!k3s || !unit) throw new Error('no facts')
  const path = unit.fragmentPath
  const owner = { mode: 0o644, uid: 0, gid: 0, sha256: 'c'.repeat(64) }
  k3s.files[path] = { ...owner, text: "ExecStart=k3s server \\\n\t'--flannel-backend=vxlan' \\\n" }
  k3s.files['/etc/rancher/k3s/config.yaml'] = { ...owner, text: 'disable-network-policy: false\n' }
  k3s.flags['flannel-backend'] = { value: 'vxlan', from: path }
  k3s.flags['disable-network-policy'] = { value: 'false', from: '/etc/rancher/k3s/config.yaml' }
  const change = k3sFlags.diff(facts, 's1', { flags })
  expect(change?.files.map((file) => [file.kind, file.masked.after])).toEqual([
    ['unit', "ExecStart=k3s server \\\n\t'--flannel-backend=none' \\\n"],
    ['drop-in', expect.stringMatching(/\ndisable-network-policy: true\n$/)],
  ])
})

it('a rollback removes the folder of the drop-in, even if the drop-in was never written', async () => {
  const sent: string[] = []
  const run = async (command: Command) => {
    sent.push(describeCommand(command))
    return { kind: 'exited' as const, code: 0, stdout: 'absent\n', stderr: '', durationMs: 1 }
  }
  const node = { name: 's1', run } as unknown as Node
  const change = k3sFlags.diff(someFacts(), 's1', { flags })
  if (!change || !('run' in k3sFlags.undo)) throw new Error('no change, or no undo')
  await k3sFlags.undo.run({ nodes: { get: () => node } } as unknown as World, 's1', change, {} as never)
  expect(sent).toEqual([`[read-file] ${dropInPath}`, `[remove-file] ${dropInPath} '' folder`])
})

it("an earlier release's edit of config.yaml changes no other byte, in any encoding", async () => {
  const path = '/etc/rancher/k3s/config.yaml'
  const file = (value: string) => Buffer.from(`# caf\xe9\nflannel-backend: ${value}\n`, 'latin1')
  const change = {
    files: [
      {
        path,
        kind: 'yaml' as const,
        edits: [{ key: 'flannel-backend', value: 'none' }],
        before: { mode: 0o600, uid: 0, gid: 0, sha256: sha256(file('vxlan')) },
        masked: { before: textOf(file('vxlan')), after: textOf(file('none')) },
      },
    ],
  }

  const written: Uint8Array[] = []
  const node: Node = {
    name: 's1',
    async run({ stdin }) {
      const stdout = `600 0 0 ${file('vxlan').length}\n${file('vxlan').toString('base64')}\n`
      if (typeof stdin === 'object') written.push(stdin)
      return {
        kind: 'exited',
        code: 0,
        stdout: String(stdin).startsWith('# read-file') ? stdout : '',
        stderr: '',
        durationMs: 1,
      }
    },
    connect: () => Promise.reject(new Error('not used')),
    reconnect: () => Promise.resolve(),
  }
  const world = {
    nodes: { names: ['s1'], get: () => node, close: () => Promise.resolve() },
    backups: { get: async () => file('vxlan'), put: async () => {} },
  } as unknown as World
  await k3sFlags.apply(world, 's1', change, {} as TaskContext)
  expect(written).toEqual([file('none')])
})

it.each([
  ['unit', 'ExecStart=k3s server --flannel-backend=host-gw\n', ' --secrets-encryption'],
  ['unit', "ExecStart=k3s server '--flannel-backend' \\\n\t'host-gw'\n", ' --tls-san=a'],
  ['yaml', 'flannel-backend: host-gw\n', ' # ours'],
])("a rollback keeps the owner's later edit of the line that the run edited: %s %j", async (kind, former, added) => {
  const path = '/etc/systemd/system/k3s.service'
  const edit = { key: 'flannel-backend', value: 'none' }
  const after = (kind === 'unit' ? editUnit : editYaml)(former, edit, path)
  const withAdded = (text: string) => text.replace(/\n$/, `${added}\n`)
  const present = Buffer.from(withAdded(after))
  const written: string[] = []
  async function run({ stdin }: Command) {
    if (typeof stdin === 'object') written.push(textOf(stdin))
    const isRead = String(stdin).startsWith('# read-file')
    const stdout = isRead ? `644 0 0 ${present.length}\n${present.toString('base64')}\n` : ''
    return { kind: 'exited', code: 0, stdout, stderr: '', durationMs: 1 }
  }
  const backups = {
    get: async (_, name) => (name.endsWith('.sha256') ? null : Buffer.from(former)),
    put: async () => {},
  }
  const before = { mode: 0o644, uid: 0, gid: 0, sha256: sha256(former) }
  const change = { files: [{ path, kind, edits: [edit], before, masked: { before: former, after } }] }
  await k3sFlags.undo.run({ nodes: { get: () => ({ name: 's1', run }) }, backups }, 's1', change, { note() {} })
  expect(written).toEqual([withAdded(former)])
})

/** A server's disk, as far as the drop-in is concerned. */
function withDropIn() {
  const files = new Map<string, Buffer>()
  const kept = new Map<string, Uint8Array>()
  const node: Node = {
    name: 's1',
    async run({ argv, stdin }) {
      const [path = ''] = argv.slice(3)
      const name = String(stdin).match(/^# (\S+)/)?.[1]
      const file = files.get(dropInPath)
      const shown = file ? `600 0 0 ${file.length}\n${file.toString('base64')}\n` : 'absent\n'
      if (name === 'remove-file') files.delete(path)
      if (typeof stdin === 'object') files.set(dropInPath, Buffer.from(stdin))
      return { kind: 'exited', code: 0, stdout: name === 'read-file' ? shown : '', stderr: '', durationMs: 1 }
    },
    connect: () => Promise.reject(new Error('not used')),
    reconnect: () => Promise.resolve(),
  }
  const world = {
    nodes: { names: ['s1'], get: () => node, close: () => Promise.resolve() },
    backups: {
      get: async (_host: string, name: string) => kept.get(name) ?? null,
      put: async (_host: string, name: string, bytes: Uint8Array) => void kept.set(name, bytes),
    },
  } as unknown as World
  const undo = async (change: Parameters<typeof k3sFlags.apply>[2]) => {
    if (!('run' in k3sFlags.undo)) throw new Error('no undo')
    await k3sFlags.undo.run(world, 's1', change, { note: async () => {} } as unknown as TaskContext)
  }
  const apply = (change: Parameters<typeof k3sFlags.apply>[2]) => k3sFlags.apply(world, 's1', change, {} as TaskContext)
  const text = () => files.get(dropInPath)?.toString() ?? null
  return { text, write: (now: string) => files.set(dropInPath, Buffer.from(now)), apply, undo }
}

it('of two steps that edit one file, each restores what it found', async () => {
  const facts = someFacts()
  const { text, apply, undo } = withDropIn()
  const first = k3sFlags.diff(facts, 's1', { flags: { 'disable-network-policy': 'true' } })
  if (!first) throw new Error('no change')
  const second = k3sFlags.diff(k3sFlags.predict(facts, 's1', first), 's1', {
    flags: { 'flannel-backend': 'none' },
    again: true,
  })
  if (!second) throw new Error('no change')
  await apply(first)
  const between = text()
  await apply(second)
  expect(text()).toMatch(/^disable-network-policy: true\nflannel-backend: none$/m)
  await undo(second)
  expect(text()).toBe(between)
  await undo(first)
  expect(text()).toBeNull()
})

it('keeps what others wrote since, also when the undo is repeated', async () => {
  const { text, write, apply, undo } = withDropIn()
  const change = k3sFlags.diff(someFacts(), 's1', { flags })
  if (!change) throw new Error('no change')
  await apply(change)
  write(`${text()}tls-san: new.example.org\n`)
  await undo(change)
  expect(text()).toBe('tls-san: new.example.org\n')
  await undo(change)
  expect(text()).toBe('tls-san: new.example.org\n')
})

it('steps that share our drop-in can be undone in any order, also twice', async () => {
  const { text, apply, undo } = withDropIn()
  const first = k3sFlags.diff(someFacts(), 's1', { flags })
  await apply(first)
  const second = k3sFlags.diff(k3sFlags.predict(someFacts(), 's1', first), 's1', { flags: { 'disable+': 'servicelb' } })
  await apply(second)
  await undo(first)
  expect(text()).toBe('disable+: servicelb\n')
  await undo(second)
  await undo(second)
  expect(text()).toBeNull()
})

it('deletes our drop-in when K3s has the wanted values without it', async () => {
  const defaults = { 'flannel-backend': 'vxlan', 'disable-network-policy': 'false' }
  const { text, apply, undo } = withDropIn()
  const off = k3sFlags.diff(someFacts(), 's1', { flags })
  if (!off) throw new Error('no change')
  await apply(off)
  const written = text()
  const facts = k3sFlags.predict(someFacts(), 's1', off)
  const on = k3sFlags.diff(facts, 's1', { flags: defaults })
  if (!on) throw new Error('no change')
  expect(k3sFlags.render(on).summary).toMatch(/^delete /)
  await apply(on)
  expect(text()).toBeNull()
  expect(k3sFlags.diff(k3sFlags.predict(facts, 's1', on), 's1', { flags: defaults })).toBeNull()
  await undo(on)
  expect(text()).toBe(written)
  // Another file would decide then.
  const { k3s } = facts.nodes.s1 ?? {}
  if (!k3s) throw new Error('no facts')
  const owner = { mode: 0o600, uid: 0, gid: 0, sha256: 'c'.repeat(64) }
  k3s.files['/etc/rancher/k3s/config.yaml'] = { ...owner, text: 'flannel-backend: host-gw\n' }
  expect(k3sFlags.render(k3sFlags.diff(facts, 's1', { flags: defaults }) ?? on).summary).toMatch(/^edit /)
})

const config = '/etc/rancher/k3s/config.yaml'
const generated = '"disable-network-policy": false\n"flannel-backend": "vxlan"\n'

/** A server with these configuration files, and the flags that K3s takes from them. */
function withFiles(texts: Record<string, string>) {
  const facts = someFacts()
  const k3s = facts.nodes.s1?.k3s
  if (!k3s) throw new Error('no facts')
  const files = Object.keys(texts)
    .sort()
    .map((path) => ({ path, text: texts[path] ?? '' }))
  for (const { path, text } of files) k3s.files[path] = { mode: 0o600, uid: 0, gid: 0, sha256: 'c'.repeat(64), text }
  k3s.flags = effectiveFlags({ role: 'server', args: [], files, env: [] }).flags
  return { facts, k3s }
}

it.each([
  ['', '90-cni-migrate.yaml'],
  ['.d/50-ansible.yaml', '90-cni-migrate.yaml'],
  ['.d/99-last.yaml', 'zz-cni-migrate.yaml'],
  ['.d/network.yml', 'zz-cni-migrate.yaml'],
  ['.d/zzz.yaml', 'zzz.yaml-cni-migrate.yaml'],
])('flannel stays off when config.yaml%s is written again, and can be switched on', (ending, name) => {
  const theirs = { [config + ending]: generated }
  const own = `${config}.d/${name}`
  const off = k3sFlags.diff(withFiles(theirs).facts, 's1', { flags })
  expect(off?.files.map(({ path }) => path)).toEqual([own])
  const { facts } = withFiles({ ...theirs, [own]: off?.files[0]?.masked.after ?? '' })
  expect(k3sFlags.diff(facts, 's1', { flags })).toBeNull()
  const on = k3sFlags.diff(facts, 's1', { flags: { 'flannel-backend': 'vxlan', 'disable-network-policy': 'false' } })
  if (!on) throw new Error('no change')
  expect(on.files.map(({ path, masked }) => [path, masked.after])).toEqual([[own, null]])
  expect(k3sFlags.predict(facts, 's1', on).nodes.s1?.k3s.flags).toEqual(withFiles(theirs).k3s.flags)
})

it('switches flannel on where config.yaml has it off', () => {
  const { facts } = withFiles({ [config]: 'flannel-backend: none\n' })
  const on = k3sFlags.diff(facts, 's1', { flags: { 'flannel-backend': 'vxlan' } })
  expect(on?.files).toMatchObject([{ path: dropInPath, masked: { after: expect.stringContaining('backend: vxlan') } }])
})

it('for an argument, pre-flight warns and a finished run ends with the words for the playbook', async () => {
  const { facts, k3s } = withFiles({})
  const path = '/etc/systemd/system/k3s.service'
  const text = 'ExecStart=k3s server --flannel-backend=vxlan\n'
  k3s.files[path] = { mode: 0o644, uid: 0, gid: 0, sha256: 'c'.repeat(64), text }
  k3s.flags['flannel-backend'] = { value: 'vxlan', from: path }
  expect(flagsEditable(facts, () => flags)).toMatchObject([
    { level: 'warns', target: 's1', fix: expect.stringContaining('--flannel-backend=none') },
  ])
  const change = k3sFlags.diff(facts, 's1', { flags })
  if (!change) throw new Error('no change')
  const world = { look: async () => k3sFlags.predict(facts, 's1', change) } as unknown as World
  const notes = [{ time: '', stepId: 'flags', target: 's1', key: 'late', message: 'a pod was late' }]
  const note = async (key: string, message: string) =>
    void notes.push({ time: '', stepId: 'flags', target: 's1', key, message })
  await k3sFlags.verify(world, 's1', change, { note } as TaskContext)
  expect(toDoText({ notes, finished: 'done' }, 400)).toMatch(
    /^Left for you to do:\n {2}s1: .*k3s\.service.*: --flannel-backend=none\n$/,
  )
  expect(toDoText({ notes, finished: 'rolled-back' }, 400)).toBe('')
  const at = (time: string) => ({ notes: notes.map((one) => ({ ...one, time })), finished: 'rolled-back' as const })
  const rollbackSinceMs = Date.parse('2026-01-02')
  expect(toDoText(at('2026-01-01'), 400, rollbackSinceMs)).toBe('')
  expect(toDoText(at('2026-01-03'), 400, rollbackSinceMs)).toContain('Left for you to do')
})
