import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, expect, test } from 'vitest'
import { readFleetFile } from '../../src/fleet/file.ts'

const folder = mkdtempSync(join(tmpdir(), 'fleet-file-'))
afterAll(() => rmSync(folder, { recursive: true }))
const write = (name: string, text: string): string => {
  writeFileSync(join(folder, name), text, { mode: 0o600 })
  return join(folder, name)
}
const inventory =
  'cluster: {name: a}\nnodes: [{name: s1, role: server, address: 127.0.0.1}]\ncilium: {version: 1.19.10}\n'
write('a.yaml', inventory)
write('bad.yaml', inventory.replace('role', 'rol'))
const good =
  'name: shops\ndatabase: postgres://me@db/fleet\nwaves: {verifyFor: 30m}\nclusters:\n  - inventory: a.yaml\n'

test('the example of the docs is a fleet', () => {
  const [, text] = /```yaml\n(.*?)```/s.exec(readFileSync('docs/fleet.md', 'utf8'))
  expect(readFleetFile(write('fleet.yaml', text), '').settings).toMatchObject({
    verifyForMs: 1_800_000,
    largestWave: 32,
  })
})

test.each([
  [good.replace('30m', '30'), '3:20 waves.verifyFor: found the number 30; expected text in quotes, such as "30m"'],
  [good.replace('30m', 'soon'), '3:20 waves.verifyFor: found "soon"; expected a time from 0s to 720h, such as 30m'],
  [
    good.replace('me@', 'me:hunter2@'),
    '2:11 database: the URL contains a password; put the password into ~/.pgpass or PGPASSWORD',
  ],
  [good.replace('postgres:', 'mysql:'), '2:11 database: expected postgres://USER@HOST/DATABASE'],
  [`${good}runbook: sideways\n`, '6:10 runbook: expected a .ts or .js file that exists, or one of'],
  [`${good}    window: []\n`, '6:5 clusters[0].window: unknown key. Did you mean "windows"?'],
  [`${good}    windows: [22:00-05:00]\n`, '5:5 clusters[0].timeZone: missing; maintenance windows need a time zone'],
  [
    `${good}    timeZone: Berlin\n`,
    '6:15 clusters[0].timeZone: found "Berlin"; expected a time zone, such as Europe/Berlin',
  ],
  [
    `${good}    windows: [nights]\n`,
    '6:15 clusters[0].windows[0]: found "nights"; expected days of the week, then a start time and a different end time',
  ],
  [`${good}  - inventory: ./a.yaml\n`, '6:16 clusters[1].inventory: clusters[0] is called a too'],
  [
    `${good}  - inventory: none.yaml\n`,
    '6:16 clusters[1].inventory: the inventory none.yaml cannot be read: no such file',
  ],
  [`${good}  - inventory: bad.yaml\n`, '6:16 clusters[1].inventory: bad.yaml:2:20 nodes[0].rol: unknown key'],
])('a mistake has its place: %#', (text, said) => {
  const read = () => readFleetFile(write('fleet.yaml', text), '').clusters()
  expect(read).toThrow(`fleet.yaml:${said}`)
  expect(read).not.toThrow('hunter2')
})
