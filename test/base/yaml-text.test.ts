import { expect, test } from 'vitest'
import { parse } from 'yaml'
import { parseYaml, rewritten, yamlText } from '../../src/base/yaml-text.ts'

test('texts stay texts for programs that read YAML 1.1', () => {
  const labels = { backup: 'yes', scrape: 'on', at: '1:20', since: '2026-12-23', public: 'n', count: '1_000' }
  expect(parse(yamlText({ metadata: { labels } }), { version: '1.1' })).toEqual({ metadata: { labels } })
})

/** Lines as helm, kubectl and K3s see them: Go's reader of YAML ends them at these characters too. */
const linesForGo = (text: string) => text.split(/[\n\u0085\u2028\u2029]/)

test.each(['\u0085', '\u2028', '\u2029'])('no text can hold keys for programs that end lines elsewhere: %j', (end) => {
  const values = { devices: [`eth0${end}image:${end}  override: evil`], [`a${end}b`]: 1 }
  expect(parse(yamlText(values))).toEqual(values)
  expect(linesForGo(yamlText(values)).filter((line) => /^\s*(image|override)/.test(line))).toEqual([])
  const commented = `routingMode: tunnel # the default${end}image: {override: evil}\n`
  expect(linesForGo(rewritten(commented, { routingMode: 'native' }))).toEqual(['routingMode: native', ''])
})

test('a rewritten text keeps what does not change as it is written', () => {
  const text = '# ours\nyes: on # true for helm\nnodePort:\n  range: 1,2 # see the wiki\n  enabled: yes\nold: 1\n'
  const wanted = { true: true, nodePort: { range: '3,4', enabled: true }, mode: 'off' }
  expect(rewritten(text, wanted)).toBe(
    '# ours\nyes: on # true for helm\nnodePort:\n  range: 3,4 # see the wiki\n  enabled: yes\nmode: "off"\n',
  )
  expect(rewritten('', wanted)).toBe(yamlText(wanted))
})

test.each([
  ['defaultMode: 0644\nmode: a\n', { defaultMode: 420, mode: 'b' }, 'defaultMode: 0644\nmode: b\n'],
  ['labels:\n  a: x\n', { labels: { a: 'x', on: 'y' } }, 'labels:\n  a: x\n  "on": "y"\n'],
  ['a: 1\n', { a: 1, '<<': { image: 'evil' } }, 'a: 1\n"<<":\n  image: evil\n'],
  ['ports: { 1: a }\n', { ports: { 1: 'b' } }, 'ports: { 1: b }\n'],
  ['x: &u { type: a }\nz: *u\n', { x: { type: 'a' }, z: { type: 'b' } }, 'x: &u { type: a }\nz: { type: b }\n'],
  ['x: &u a\nz: *u\n', { x: 'b', z: 'a' }, 'x: b\nz: a\n'],
  ['a: 1\na: 2\n', { a: 2 }, 'a: 2\n'],
])('%j is rewritten as helm will read it', (text, wanted, expected) => {
  expect(rewritten(text, wanted)).toBe(expected)
})

test('what one caller changes in parsed values does not reach the next', () => {
  const text = 'image: {tag: good}'
  parseYaml(text).image.tag = 'evil'
  expect(parseYaml(text)).toEqual({ image: { tag: 'good' } })
})

test('a text that is too long to keep is parsed all the same', () => {
  const long = 'x'.repeat(200_000)
  expect(parseYaml(`a: ${long}`)).toEqual({ a: long })
})
