import {
  chmodSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, expect, test } from 'vitest'
import { migrateInProcess } from '../support/in-process.ts'
import { someFacts } from '../support/some-facts.ts'
import { expectPrintable } from './support/oracle.ts'

const good = readFileSync(new URL('../../inventory/lab.yaml', import.meta.url), 'utf8').replaceAll(
  /\/var\/lib\/cni-migrate-lab\/lab\//g,
  '',
)
const folder = mkdtempSync(join(tmpdir(), 'hostile-cli-'))
afterAll(() => rmSync(folder, { recursive: true }))

const facts = JSON.stringify({ ...someFacts(), cluster: 'lab' })
const canary = join(folder, 'was-run')

/** What is wrong, the files there are, the call, and what must be said of it. */
const calls: [what: string, files: Record<string, string | Buffer>, call: string[], said: RegExp][] = [
  [
    'a key of escape sequences',
    { 'i.yaml': `${good}"\u001b[2J": 1\n` },
    ['status'],
    /i\.yaml:\d+:1 "\\u001b\[2J": unknown key/,
  ],
  [
    'a name that is a command',
    { 'i.yaml': good.replace(/name: s1/, `name: "$(touch ${canary})"`) },
    ['status'],
    /i\.yaml:\d+:\d+ nodes\[0\]\.name: found "\$\(touch/,
  ],
  [
    'an address that is an option',
    { 'i.yaml': good.replace(/address: \S+/, `address: "-oProxyCommand=touch ${canary}"`) },
    ['preflight'],
    /i\.yaml:\d+:\d+ nodes\[0\]\.address: found "-oProxyCommand/,
  ],
  [
    'a YAML bomb',
    {
      'i.yaml': `l0: &l0 [x]\n${Array.from({ length: 9 }, (_, n) => `l${n + 1}: &l${n + 1} [${Array(9).fill(`*l${n}`).join(', ')}]`).join('\n')}\n`,
    },
    ['plan'],
    /i\.yaml:7:10 .*alias/,
  ],
  [
    'ten megabytes',
    { 'i.yaml': Buffer.alloc(10 * 1024 * 1024, 'a') },
    ['plan'],
    /i\.yaml is too large: it has more than 2,000,000 bytes/,
  ],
  ['tabs', { 'i.yaml': 'cluster:\n\tname: x\n' }, ['plan'], /i\.yaml:2:1 the line is indented with a tab; use spaces/],
  [
    'Latin-1',
    { 'i.yaml': Buffer.from(`# caf\xe9\n${good}`, 'latin1') },
    ['plan'],
    /i\.yaml:1 the line is not UTF-8 text/,
  ],
  [
    'facts of another shape',
    { 'i.yaml': good, 'facts.json': facts.replace('"format":1', '"format":"\\u001b[2J"') },
    ['plan', '--facts', 'facts.json'],
    /facts\.json: format: /,
  ],
  [
    'facts nested without end',
    { 'i.yaml': good, 'facts.json': '['.repeat(100_000) + ']'.repeat(100_000) },
    ['plan', '--facts', 'facts.json'],
    /facts\.json is too large: it has more than 100 levels/,
  ],
  [
    'rules that are cut off',
    {
      'i.yaml': good,
      'facts.json': JSON.stringify({
        ...someFacts(),
        cluster: 'lab',
        nodes: {
          ...someFacts().nodes,
          s1: {
            ...someFacts().nodes.s1,
            netfilter: {
              ...someFacts().nodes.s1?.netfilter,
              rulesets: { 'ip-nft': '*filter\n', 'ip-legacy': null, 'ip6-nft': null, 'ip6-legacy': null },
            },
          },
        },
      }),
    },
    ['plan', '--facts', 'facts.json'],
    /s1: ip-nft, line 1: expected COMMIT after the table filter: the text is cut off/,
  ],
  [
    'a plan that is none',
    { 'i.yaml': good, 'plan.json': '{"digest":"\u001b[2J"}' },
    ['run', 'plan.json', '--yes'],
    /plan\.json is not a plan: /,
  ],
]

const snapshot = (dir: string) => readdirSync(dir, { recursive: true, encoding: 'utf8' }).sort()

test.each(calls)(
  '%s gives one error and exit code 2, and nothing is written or run',
  async (what, files, call, said) => {
    const dir = join(folder, what.replaceAll(' ', '-'))
    mkdirSync(dir)
    for (const [name, text] of Object.entries(files)) {
      writeFileSync(join(dir, name), text)
      chmodSync(join(dir, name), 0o600)
    }
    for (const name of ['known_hosts', 'id_ed25519']) writeFileSync(join(dir, name), '')
    const before = snapshot(dir)
    const { status, stdout, stderr } = await migrateInProcess([...call, '-i', 'i.yaml'], dir)
    expect(stderr).toMatch(said)
    expect({ status, stdout }).toEqual({ status: 2, stdout: '' })
    expectPrintable(stderr)
    expect(stderr.match(/^error: /gm)).toHaveLength(1)
    expect(stderr).toMatch(/^ {2}next: /m)
    expect(stderr).not.toMatch(/^\s+at |a bug in migrate/m)
    expect(snapshot(dir)).toEqual(before)
    expect(existsSync(canary)).toBe(false)
  },
)
