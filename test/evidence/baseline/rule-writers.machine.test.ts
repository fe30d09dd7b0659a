import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, expect, test } from 'vitest'
import { run } from '../../../src/base/program.ts'

const file = new URL('../../../src/evidence/baseline/rule-writers.sh', import.meta.url)
const functions = readFileSync(file, 'utf8')
  .match(/^real_\w+\(\) \{[\s\S]*?^\}$/gm)
  ?.join('\n')

const root = mkdtempSync(join(tmpdir(), 'container-'))
afterAll(() => rmSync(root, { recursive: true }))
mkdirSync(join(root, 'usr/bin'), { recursive: true })
writeFileSync(join(root, 'usr/bin/xtables'), '')
const links = {
  sbin: '/usr/bin',
  'usr/bin/iptables': 'xtables',
  'usr/bin/other': '/usr/bin/iptables',
  'usr/bin/out': '../../../../../etc/passwd',
  node: '/etc',
  loop: '/loop',
}
for (const [path, target] of Object.entries(links)) symlinkSync(target, join(root, path))

test.each([
  ['/usr/bin/iptables', '/usr/bin/xtables'],
  ['/sbin/iptables', '/usr/bin/xtables'],
  ['/usr/bin/other', '/usr/bin/xtables'],
  ['/usr/bin/out', '/etc/passwd'],
  ['/node/passwd', '/etc/passwd'],
  ['/loop', null],
])("a container's %s is looked for below its own root: %s", async (path, expected) => {
  const { code, stdout } = await run(['bash', '-c', `${functions}\nreal_path "$@"`, 'test', root, path])
  expect(code === 0 ? stdout : null).toBe(expected)
})

test('a device or a pipe that a container has for its iptables is not opened', async () => {
  await run(['mkfifo', join(root, 'usr/bin/pipe')])
  symlinkSync('pipe', join(root, 'usr/bin/to-pipe'))
  const found = (path: string) => run(['bash', '-c', `${functions}\nreal_file "$@"`, 'test', root, path])
  expect(await found('/usr/bin/iptables')).toMatchObject({ code: 0, stdout: '/usr/bin/xtables' })
  for (const path of ['/usr/bin/pipe', '/usr/bin/to-pipe', '/usr/bin/none'])
    expect(await found(path)).toMatchObject({ code: 1, stdout: '' })
})
