import { globSync, readdirSync, readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { levels } from './cluster.ts'
import { brokenRules, circles, layers } from './layers.ts'

test('no import goes upwards', () => {
  const files = globSync('{src,runbooks}/**/*.{ts,js,sh}')
  expect(files).toContain('src/engine/model.ts')
  expect(files.flatMap((file) => brokenRules(file, readFileSync(file, 'utf8')))).toEqual([])
})

test('no imports form a circle', () => {
  const files = globSync('{src,runbooks}/**/*.ts')
  expect(circles(new Map(files.map((file) => [file, readFileSync(file, 'utf8')])))).toEqual([])
})

test('a circle through types is found', () => {
  const texts = new Map([
    ['src/top.ts', "import { a } from './a.ts'\nimport { b } from './sub/b.ts'"],
    ['src/a.ts', "import { b } from './sub/b.ts'"],
    ['src/sub/b.ts', "import type {\n  A,\n} from '../a.ts'"],
  ])
  expect(circles(texts)).toEqual([['src/a.ts', 'src/sub/b.ts']])
})

test('src/ has at most 14 entries', () => {
  expect(readdirSync('src').filter((name) => !name.startsWith('.')).length).toBeLessThanOrEqual(14)
})

test.each([
  ['an import', "import { a } from '../../evidence/a.ts'"],
  ['an import of a type', "import type { A } from '../../evidence/a.ts'"],
  ['an export', "export * from '../../evidence/a.ts'"],
  ['a late import', "await import('../../evidence/a.ts')"],
  ['an added declaration', "declare module '../../evidence/a.ts' {}"],
  ['a script for nodes', "shellFile(import.meta.url, '../../evidence/a.sh')"],
  ['an included script', '. ../../evidence/a.sh'],
  ['an included program', 'awk "$(cat ../../evidence/a.awk)"'],
])('%s from a higher layer is found, and from a lower one it is allowed', (_what, line) => {
  expect(brokenRules('src/cluster/pods/b.ts', `\n${line}\n`)).toEqual([
    expect.stringMatching(/^src\/cluster\/pods\/b\.ts:2: src\/evidence\/a\.\w+ is in a higher layer$/),
  ])
  expect(brokenRules('src/report/html/b.ts', `\n${line}\n`)).toEqual([])
})

test.each([
  ['flannel', 'k3s', true],
  ['in-place', 'k3s', true],
  ['k3s', 'flannel', false],
  ['cilium', 'guard', false],
  ['in-place', 'pod-restart', false],
  ['unlisted', 'facts', false],
])('in src/cluster, %s may use %s: %s', (folder, used, isAllowed) => {
  expect(brokenRules(`src/cluster/${folder}/b.ts`, `import '../${used}/a.ts'`)).toHaveLength(isAllowed ? 0 : 1)
})

const folders = levels.flatMap((level) => Object.entries(level))

test('each folder of src/cluster names only folders below it, so none form a circle', () => {
  const order = folders.map(([folder]) => folder)
  expect(order.toSorted()).toEqual(readdirSync('src/cluster').filter((name) => name !== 'README.md'))
  for (const [at, [folder, uses]] of folders.entries())
    expect(order.slice(at + 1), folder).toEqual(expect.arrayContaining(uses))
})

test('each folder for earlier releases says which stored form each of its files serves', () => {
  const earlier = globSync('src/*/earlier-releases')
  expect(earlier).toContain('src/cluster/earlier-releases')
  for (const folder of earlier) {
    const rows = readFileSync(`${folder}/README.md`, 'utf8').matchAll(/^\| `(.+?)` \| .+ \| .+ \|$/gm)
    expect(
      [...rows].map(([, file]) => file),
      folder,
    ).toEqual(readdirSync(folder).filter((name) => name !== 'README.md'))
  }
})

test('the product uses nothing of the tests', () => {
  expect(brokenRules('src/cli/b.ts', "import '../../test/a.ts'")).toEqual([
    'src/cli/b.ts:1: test/a.ts is no part of the product',
  ])
})

test('a runbook uses the public library alone', () => {
  const text = "import '../src/library/steps.ts'\nimport './shared.ts'\nimport '../src/engine/model.ts'"
  expect(brokenRules('runbooks/b.ts', text)).toEqual(['runbooks/b.ts:3: src/engine/model.ts is not the public library'])
})

test('the fleet uses the public library alone', () => {
  const text = "import '../index.ts'\nimport '../report/html/html.ts'\nimport '../run/jobs.ts'"
  expect(brokenRules('src/fleet/b.ts', text)).toEqual(['src/fleet/b.ts:3: src/run/jobs.ts is not the public library'])
})

test('a new folder needs a layer', () => {
  expect(brokenRules('src/utils/b.ts', '')).toEqual(['src/utils/b.ts is in no layer'])
})

test('the pages list the layers in their order', () => {
  const [, section] = /^## Folders$(.*?)^## /ms.exec(`${readFileSync('docs/code.md', 'utf8')}\n## `)
  expect([...section.matchAll(/^\| `((?:src|runbooks)\/[^`]*)` \|/gm)].map(([, layer]) => layer)).toEqual(layers)
  const cells = [...readFileSync('src/cluster/README.md', 'utf8').matchAll(/^\|[a-z ]+\| (`[^|]+) \|/gm)].map(
    ([, cell]) => cell,
  )
  expect(cells.join().match(/[\w-]+/g)).toEqual(folders.map(([folder]) => folder))
})
