import fc from 'fast-check'
import { expect, test } from 'vitest'
import { bytesOf, textOf } from '../../src/access/ssh/text.ts'
import { mostValues } from '../../src/base/nesting.ts'
import { closedText } from '../../src/cluster/cleanup/egress-chain.ts'
import { parseSections } from '../../src/cluster/facts/sections.ts'
import { guardMs } from '../../src/cluster/guard/network-guards.ts'
import { returnScript } from '../../src/cluster/netfilter/removal.ts'
import { parse } from '../../src/cluster/netfilter/ruleset.ts'
import { parseMetrics } from '../../src/evidence/baseline/prometheus.ts'
import { hostile } from './support/cases.ts'
import { framed, readAnswer, recordedSections } from './support/node-answer.ts'

/**
 * Guards are renewed by the thread that reads the answers. So no answer may take time that grows with the square of its length:
 * of such a parser, 200 kB would take tens of seconds. Time of this process, so that a busy machine changes nothing.
 */
const length = 200_000
const mostMs = 1_500

async function expectQuick(what: string, work: () => unknown, withinMs = mostMs): Promise<void> {
  const before = process.cpuUsage()
  try {
    await work()
  } catch {
    // Only the time counts here.
  }
  const { user, system } = process.cpuUsage(before)
  expect((user + system) / 1000, what).toBeLessThan(withinMs)
}

const long = (part: string) => part.repeat(Math.ceil(length / part.length))
const withSection = (name: string, text: string) => {
  const others = recordedSections.filter((one) => one.name !== name)
  return framed([...others, { name, bytes: Buffer.from(text), code: 0 }])
}

/** K3s' configuration file with this text, as a node sends it. */
const configFile = (text: string) =>
  ['/etc/rancher/k3s/config.yaml', `600 0 0 ${'a'.repeat(64)}`, Buffer.from(text).toString('base64'), ''].join('\0')
const anchors = Array.from({ length: 7_000 }, (_, at) => `k${at}: &a${at} 1\nl${at}: *a${at}\n`).join('')

test.each([
  ['sandboxes.inspect', long('"\\')],
  ['sandboxes.list', long('{"items":[')],
  ['k3s.cni', long('\n')],
  ['k3s.files', configFile(anchors)],
  ['k3s.cni', `conf_dir =${long(' ')}`],
  ['k3s.show', `ExecStart={ path=/k3s ;${long(' argv[]=')}`],
  ['unit.show', `ExecStart={ path=/k3s ;${long(' argv[]=')}`],
  ['upkeep.networkd', long('\n')],
  ['host.disks', long('/dev/a 1 1 1 1% /a\n').replace(/a\n/g, (_, at: number) => `${at}\n`)],
  ['firewall.ufw', `Status: active\na${long(' ')}`],
  ['firewall.ufw', `Status: active\na  ALLOW  b${long(' ')}c`],
  ['firewall.firewalld', `public (active)\n${long('\n')}`],
  ['netfilter.ip-nft', long('*a\nCOMMIT\n').replace(/a\n/g, (_, at: number) => `${at}\n`)],
  ['netfilter.ip-nft', `*a\n:a - [0:0]\n-A a "${long('\\"')}`],
])('%s is read in time that grows with its length (%#)', async (name, text) => {
  await expectQuick(name, () => readAnswer(withSection(name, text)))
})

const table = (chain: string, lines: string) => `*filter\n:${chain} - [0:0]\n${lines}COMMIT\n`
test.each([
  ['bytes that are not UTF-8', () => bytesOf(textOf(Buffer.alloc(5 * length, 0xff)))],
  ['labels of metrics', () => parseMetrics(`a{${long('a')}} 1`)],
  [
    'a frame without an end',
    () => parseSections(Buffer.from('a'.repeat(36) + long('a'.repeat(35).concat('b'))).toString('base64')),
  ],
  ['a table in a comment', () => closedText(long('*mangle\n'), [], '10.42.0.0/16')],
  [
    'rules to restore',
    () => {
      const rules = Array.from({ length: 20_000 }, (_, at) => `-A a -s ${at}\n`)
      const [saved, now] = [rules.join(''), rules.toReversed().join('')].map((text) => parse(table('a', text)))
      if (saved && now) returnScript(saved, now, { filter: { chains: [], rules: rules.map((rule) => rule.trim()) } })
    },
  ],
])('%s: the same', async (what, work) => {
  await expectQuick(what, work)
})

const all = mostValues * 0.9
test.each([
  ['netfilter.ip-nft', `*filter\n:a - [0:0]\n${'-A a\n'.repeat(all / 2)}COMMIT\n`],
  ['sandboxes.list', `{"items":[${'{},'.repeat(all / 2)}{}]}`],
  ['cni.list', Array.from({ length: all / 4 }, (_, at) => `f 600 1\0/${at}\0`).join('')],
])("the largest answer that is allowed takes a small part of a guard's time: %s", async (name, text) => {
  await expectQuick(name, () => readAnswer(withSection(name, text)), guardMs / 20)
})

const parts = [
  '"',
  '\\',
  '"\\',
  "'",
  ' ',
  '\t',
  '\n',
  '\r',
  '\0',
  'a',
  '0',
  '{',
  '[',
  '{},',
  '{"a":',
  '-',
  '/',
  ':',
  ',',
  '=',
  '#',

  ' a',
  'a ',
  'a  ',
  '\n ',
  'a\n',
  'a=',
  'A=',
  "A='",
  'a: b\n',
  '- a\n',
  '&a ',
  '*a ',
  '-A a ',
  '*a\nCOMMIT\n',
  'é',

  'token=',
  'K10',
  ' dev ',
  'default ',
  '\nEnvironmentFiles=',
  ' (',
  'ALLOW  ',
  'conf_dir=',
  'le="',
  'etcd_a{} 1\n',
]
const anyLong = fc
  .tuple(fc.constantFrom(...recordedSections), fc.constantFrom(...parts), fc.constantFrom(...parts), fc.nat(200))
  .map(([{ name, bytes }, first, part, kept]) => ({
    name,
    text: `${bytes.toString('utf8').slice(0, kept)}${first}${long(part)}`,
  }))
hostile('node answers: long', anyLong, async ({ name, text }) => {
  await expectQuick(`${name}: ${JSON.stringify(text.slice(0, 250))}`, () => readAnswer(withSection(name, text)))
})
