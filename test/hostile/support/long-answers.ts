/** Answers of a node that would make a careless parser slow. Tests read them, and bench/long-answers.ts times that. */
import * as fc from 'fast-check'
import { bytesOf, textOf } from '../../../src/access/ssh/text.ts'
import { mostValues } from '../../../src/base/nesting.ts'
import { closedText } from '../../../src/changes/cleanup/egress-chain.ts'
import { returnScript } from '../../../src/cluster/netfilter/removal.ts'
import { parse } from '../../../src/cluster/netfilter/ruleset.ts'
import { parseMetrics } from '../../../src/evidence/baseline/prometheus.ts'
import { parseSections } from '../../../src/model/facts/sections.ts'
import { framed, readAnswer, recordedSections } from './node-answer.ts'

export type Reading = readonly [what: string, read: () => unknown]
type Section = readonly [name: string, text: string]

const repeated = (part: string, length: number): string => part.repeat(Math.ceil(length / part.length))

function readingOf([name, text]: Section): Reading {
  const others = recordedSections.filter((one) => one.name !== name)
  return [name, () => readAnswer(framed([...others, { name, bytes: Buffer.from(text), code: 0 }]))]
}

/** K3s' configuration file with this text, as a node sends it. */
const configFile = (text: string) =>
  ['/etc/rancher/k3s/config.yaml', `600 0 0 ${'a'.repeat(64)}`, Buffer.from(text).toString('base64'), ''].join('\0')
const table = (chain: string, lines: string) => `*filter\n:${chain} - [0:0]\n${lines}COMMIT\n`

/** Each of about so many characters. */
export function longAnswers(length: number): Reading[] {
  const long = (part: string) => repeated(part, length)
  const anchors = Array.from({ length: length * 0.035 }, (_, at) => `k${at}: &a${at} 1\nl${at}: *a${at}\n`).join('')
  const sections: Section[] = [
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
  ]
  return [
    ...sections.map(readingOf),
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
        const rules = Array.from({ length: length / 10 }, (_, at) => `-A a -s ${at}\n`)
        const [saved, now] = [rules.join(''), rules.toReversed().join('')].map((text) => parse(table('a', text)))
        if (saved && now) returnScript(saved, now, { filter: { chains: [], rules: rules.map((rule) => rule.trim()) } })
      },
    ],
  ]
}

/** Just below the limit of values in an answer. */
export function largestAnswers(): Reading[] {
  const all = mostValues * 0.9
  const sections: Section[] = [
    ['netfilter.ip-nft', `*filter\n:a - [0:0]\n${'-A a\n'.repeat(all / 2)}COMMIT\n`],
    ['sandboxes.list', `{"items":[${'{},'.repeat(all / 2)}{}]}`],
    ['cni.list', Array.from({ length: all / 4 }, (_, at) => `f 600 1\0/${at}\0`).join('')],
  ]
  return sections.map(readingOf)
}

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

/** The start of a true section, and then one part again and again. */
export const anyLong = fc.record({
  section: fc.constantFrom(...recordedSections.map(({ name }) => name)),
  kept: fc.nat(200),
  first: fc.constantFrom(...parts),
  part: fc.constantFrom(...parts),
})

export function longAnswer(
  { section, kept, first, part }: { section: string; kept: number; first: string; part: string },
  length: number,
): Reading {
  const start = recordedSections
    .find(({ name }) => name === section)
    ?.bytes.toString('utf8')
    .slice(0, kept)
  return readingOf([section, `${start}${first}${repeated(part, length)}`])
}
