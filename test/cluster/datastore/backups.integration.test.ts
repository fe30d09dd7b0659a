/** A backup counts only if it has the cluster's data, as of now. */
import { cpSync, mkdirSync, mkdtempSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, dirname, join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { etcdSnapshot } from '../../../src/cluster/datastore/etcd-snapshot.ts'
import { sqliteBackup } from '../../../src/cluster/datastore/sqlite-backup.ts'
import { fileBackups } from '../../../src/model/steps/backups.ts'
import type { World } from '../../../src/model/steps/world.ts'
import { ToyClock } from '../../engine/toy/clock.ts'
import { noting } from '../../support/fake-guards.ts'
import { someFacts } from '../../support/some-facts.ts'

let folder = ''
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'backups-'))
})
afterEach(() => rmSync(folder, { recursive: true }))

function onServer(path: string): string {
  const file = join(folder, 'server', path)
  mkdirSync(dirname(file), { recursive: true })
  return file
}

/** @param write what the server does for each command that writes. It returns the output, and the exit code is 0 */
function worldOf(write: (argv: readonly string[]) => string, facts = someFacts()): World {
  const token = `600 0 0 5\n${btoa('token')}\n`
  const run = async ({ argv, mode }) => {
    const stdout = mode === 'read' ? token : write(argv)
    return { kind: 'exited', code: 0, stdout, stderr: '' }
  }
  const backups = fileBackups(join(folder, 'backups'))
  const fetch = async (target: string, name: string, _node, path: string) => {
    cpSync(onServer(path), backups.pathOf(target, name))
    return { sizeBytes: statSync(onServer(path)).size }
  }
  return {
    nodes: { get: (name: string) => ({ name, run }) },
    look: async () => structuredClone(facts),
    backups: { ...backups, fetch },
    clock: new ToyClock(),
  } as unknown as World
}

async function take(operation, world: World, wanted: object): Promise<void> {
  const change = operation.diff(await world.look([]), 's1', wanted)
  await operation.apply(world, 's1', change, noting(new Map()))
  await operation.verify(world, 's1', change, noting(new Map()))
}

describe('etcd', () => {
  /** The server has the snapshot of an earlier run. @param saved the files that K3s writes now */
  async function snapshot(saved: Record<string, string>, onDisk?: string): Promise<World> {
    const facts = someFacts()
    const { snapshots } = Object.assign(facts.nodes.s1.etcd, { snapshots: [] })
    const save = (name: string, text: string, written = text) => {
      const path = `/snapshots/${name}`
      writeFileSync(onServer(path), written)
      snapshots.push({ name, path, sizeBytes: text.length, modifiedMs: snapshots.length })
    }
    save('cni-migrate-s1-100', 'last month')
    const world = worldOf(() => {
      for (const [name, text] of Object.entries(saved)) save(name, text, onDisk)
      return ''
    }, facts)
    await take(etcdSnapshot, world, { name: 'cni-migrate' })
    return world
  }

  test('the new snapshot is copied, and not the earlier one', async () => {
    const { backups } = await snapshot({ 'cni-migrate-s1-200': 'today' })
    expect(String(await backups.get('s1', 'snapshot/cni-migrate-s1-200'))).toBe('today')
    expect(await backups.get('s1', 'snapshot/cni-migrate-s1-100')).toBeNull()
  })

  test.each([
    ['nothing', {}],
    ['an empty file', { 'cni-migrate-s1-200': '' }],
    ["only another server's snapshot", { 'cni-migrate-s2-200': 'today' }],
  ])('the step fails if K3s exits with 0, and has saved %s', async (_what, saved) => {
    await expect(snapshot(saved)).rejects.toThrow('K3s saved no snapshot cni-migrate-s1-*')
  })

  test('the step fails if the snapshot is empty by the time that it is copied', async () => {
    await expect(snapshot({ 'cni-migrate-s1-200': 'today' }, '')).rejects.toThrow('changed while it was copied')
  })
})

describe('SQLite', () => {
  const copies = '/var/lib/rancher/k3s/server/db/cni-migrate-copy'
  const certificates = '/bootstrap/0a1b'
  const whole = [certificates, '/registry/pods/shop/web']

  /** Leaves a copy on the server. @param recent rows that are only in the log. @returns the name of its folder */
  function copy(name: string, rows: readonly string[] | 'no bytes', recent: readonly string[] = []): string {
    const files = ['state.db', 'state.db-wal'].map((file) => onServer(`${copies}/${name}/${file}`))
    if (rows === 'no bytes') {
      for (const file of files) writeFileSync(file, '')
      return name
    }
    using live = new DatabaseSync(onServer(`/live/${name}/state.db`))
    live.exec('PRAGMA journal_mode = WAL; CREATE TABLE kine (id INTEGER PRIMARY KEY, name TEXT)')
    const insert = live.prepare('INSERT INTO kine (name) VALUES (?)')
    for (const row of rows) insert.run(row)
    live.exec('PRAGMA wal_checkpoint(TRUNCATE)')
    for (const row of recent) insert.run(row)
    for (const file of files) cpSync(onServer(`/live/${name}/${basename(file)}`), file)
    return name
  }

  /** A server whose attempts to copy its database print these lines, one after the other. */
  const copying = (...lines: string[]) => worldOf(([program]) => (program === 'rm' ? '' : `${lines.shift()}\n`))

  function rowsOf({ backups }: World, name: string): unknown[] {
    using backup = new DatabaseSync(backups.pathOf('s1', `${name}/state.db`))
    return Array.from(backup.prepare('SELECT name FROM kine ORDER BY id').iterate(), (row) => row.name)
  }

  test('the backup has the latest changes, which are only in the log', async () => {
    const world = copying(copy('first1', whole, ['/registry/pods/shop/new']))
    await take(sqliteBackup, world, {})
    expect(rowsOf(world, 'snapshot')).toEqual([...whole, '/registry/pods/shop/new'])
  })

  test('a copy that may have missed changes is made again', async () => {
    const world = copying('again', copy('second', whole))
    await take(sqliteBackup, world, {})
    expect(rowsOf(world, 'snapshot')).toEqual(whole)
  })

  test.each([
    ['no bytes', "it lacks K3s' table"],
    [[], "it lacks K3s' certificates"],
    [[certificates], 'it has no Kubernetes objects'],
  ] as const)('the step fails for a copy with %j', async (rows, why) => {
    await expect(take(sqliteBackup, copying(copy('empty1', rows)), {})).rejects.toThrow(`not a usable backup: ${why}`)
  })

  test("the backup from before the trial does not pass for the commit's, and is kept", async () => {
    const world = copying(copy('first1', whole), copy('empty1', 'no bytes'))
    await take(sqliteBackup, world, {})
    await expect(take(sqliteBackup, world, { atCommit: true })).rejects.toThrow('not a usable backup')
    expect(rowsOf(world, 'snapshot')).toEqual(whole)
  })
})
