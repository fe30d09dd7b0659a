import { execFile } from 'node:child_process'
import { chmodSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { checkSqliteFile } from '../../../src/cluster/datastore/sqlite-file.ts'

const script = fileURLToPath(new URL('../../../src/cluster/datastore/copy-sqlite.sh', import.meta.url))
let folder = ''
let live: DatabaseSync

const add = (name: string) => live.prepare('INSERT INTO kine (name, value) VALUES (?, randomblob(9000))').run(name)

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'sqlite-'))
  live = new DatabaseSync(join(folder, 'state.db'))
  live.exec('PRAGMA journal_mode = WAL; CREATE TABLE kine (id INTEGER PRIMARY KEY, name TEXT, value BLOB)')
  add('/bootstrap/0a1b')
  add('/registry/pods/shop/web')
})
afterEach(() => {
  live.close()
  rmSync(folder, { recursive: true })
})

async function copy(path = process.env.PATH): Promise<string> {
  const args = [script, join(folder, 'state.db'), join(folder, 'copies')]
  return (await promisify(execFile)('sh', args, { env: { PATH: path } })).stdout.trim()
}

/** A PATH with a `cat` that lets another process write just after the database was copied, and before its log is. */
function writingMeanwhile(sql: string): string {
  const bin = join(folder, 'bin')
  mkdirSync(bin)
  writeFileSync(
    join(bin, 'write.cjs'),
    `new (require('node:sqlite').DatabaseSync)(process.argv[2]).exec(${JSON.stringify(sql)})`,
  )
  const cat = `#!/bin/sh\n/bin/cat "$@"\ncase $2 in *.db) '${process.execPath}' '${bin}/write.cjs' "$2" ;; esac\n`
  writeFileSync(join(bin, 'cat'), cat)
  chmodSync(join(bin, 'cat'), 0o755)
  return `${bin}:${process.env.PATH}`
}
const insert = "INSERT INTO kine (name) VALUES ('/registry/later')"

async function rowsOfCheckedCopy(name: string): Promise<unknown> {
  const file = join(folder, 'copies', name, 'state.db')
  expect(await checkSqliteFile(file)).toBeNull()
  expect(readdirSync(join(folder, 'copies', name))).toEqual(['state.db'])
  using copied = new DatabaseSync(file)
  return copied.prepare('SELECT count(*) AS count FROM kine').get()?.count
}

test('what is only in the log is in the backup, which is one file', async () => {
  expect(await rowsOfCheckedCopy(await copy())).toBe(2)
})

test('a checkpoint during the copy does no harm', async () => {
  expect(await rowsOfCheckedCopy(await copy(writingMeanwhile(`${insert}; PRAGMA wal_checkpoint`)))).toBe(3)
})

test('a new log during the copy is noticed', async () => {
  expect(await copy(writingMeanwhile(`PRAGMA wal_checkpoint(RESTART); ${insert}`))).toBe('again')
  expect(readdirSync(join(folder, 'copies'))).toEqual([])
})

test('so is one that is empty before and after', async () => {
  live.exec('PRAGMA wal_checkpoint(TRUNCATE)')
  expect(await rowsOfCheckedCopy(await copy())).toBe(2)
  expect(await copy(writingMeanwhile(`${insert}; PRAGMA wal_checkpoint(TRUNCATE)`))).toBe('again')
})

test('a damaged file is no backup, nor is one without certificates', async () => {
  live.exec("DELETE FROM kine WHERE name GLOB '/bootstrap/*'; PRAGMA wal_checkpoint(TRUNCATE)")
  const file = join(folder, 'copies', await copy(), 'state.db')
  expect(await checkSqliteFile(file)).toBe("it lacks K3s' certificates")
  writeFileSync(file, readFileSync(file).fill(0xff, 4096, 8192))
  expect(await checkSqliteFile(file)).toMatch(/damaged|malformed/)
})
