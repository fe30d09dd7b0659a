import { createHash } from 'node:crypto'
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { run } from '../../src/base/program.ts'

const script = readFileSync(new URL('../../packaging/install.sh', import.meta.url), 'utf8')
const name = `cni-migrate-${process.platform}-${process.arch}`
const program = '#!/bin/sh\necho 1.2.3\n'
/** Of another kind of machine. */
const foreign = '\x7fELF\x02'
const page = '.TH CNI-MIGRATE 1\n'
const sumOf = (text: string) => createHash('sha256').update(text).digest('hex')

/** A release with an honest folder, and one whose program was replaced. */
const files: Readonly<Record<string, string>> = {
  [`/good/${name}`]: program,
  [`/good/${name}.sha256`]: `${sumOf(program)}  ${name}\n`,
  '/good/cni-migrate.1': page,
  '/good/cni-migrate.1.sha256': `${sumOf(page)}  cni-migrate.1\n`,
  [`/foreign/${name}`]: foreign,
  [`/foreign/${name}.sha256`]: `${sumOf(foreign)}  ${name}\n`,
  '/foreign/cni-migrate.1': page,
  '/foreign/cni-migrate.1.sha256': `${sumOf(page)}  cni-migrate.1\n`,
  [`/bad/${name}`]: `${program}# replaced\n`,
  [`/bad/${name}.sha256`]: `${sumOf(program)}  ${name}\n`,
}
const server = createServer(({ url = '' }, response) => {
  response.writeHead(url in files ? 200 : 404).end(files[url])
})
const folder = mkdtempSync(join(tmpdir(), 'install-'))
beforeAll(() => new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve)))
afterAll(() => {
  server.close()
  rmSync(folder, { recursive: true })
})

function install(release: string, bin: string) {
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/${release}`
  return run(['sh', '-s'], { stdin: script, env: { MIGRATE_URL: url, MIGRATE_BIN: bin, NO_PROXY: '127.0.0.1' } })
}

test('installs the program for this machine under both names, and its man page', async () => {
  const bin = join(folder, 'good/bin')
  const { code, stdout } = await install('good', bin)
  expect([code, stdout]).toEqual([0, expect.stringContaining(`Installed ${bin}/cni-migrate 1.2.3`)])
  expect(readFileSync(join(bin, 'migrate'), 'utf8')).toBe(program)
  // Again, over itself.
  expect((await install('good', bin)).code).toBe(0)
  expect(readdirSync(bin).sort()).toEqual(['cni-migrate', 'migrate'])
  expect(readFileSync(join(folder, 'good/share/man/man1/cni-migrate.1'), 'utf8')).toBe(page)
})

test('a program that does not start here is not installed', async () => {
  const bin = join(folder, 'foreign')
  const { code, stderr } = await install('foreign', bin)
  expect([code, stderr]).toEqual([1, expect.stringContaining('the program does not start here')])
  expect(readdirSync(bin)).toEqual([])
})

test('leaves the installed program alone when a download is damaged or missing', async () => {
  const bin = join(folder, 'bad')
  for (const [release, why] of [
    ['bad', 'has another SHA-256 than published'],
    ['none', 'cannot be downloaded'],
  ] as const) {
    const { code, stderr } = await install(release, bin)
    expect([code, stderr]).toEqual([1, expect.stringContaining(why)])
    expect(existsSync(join(bin, 'cni-migrate'))).toBe(false)
    expect(readdirSync(bin)).toEqual([])
  }
})
