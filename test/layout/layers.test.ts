import { globSync, readdirSync, readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { brokenRules, circles, layers, siblingCircles } from './layers.ts'

test('no import goes upwards', () => {
  const files = globSync('{src,runbooks}/**/*.{ts,js,sh}')
  expect(files).toContain('src/engine/model.ts')
  expect(files.flatMap((file) => brokenRules(file, readFileSync(file, 'utf8')))).toEqual([])
})

test('no imports form a circle', () => {
  const files = globSync('{src,runbooks}/**/*.ts')
  expect(circles(new Map(files.map((file) => [file, readFileSync(file, 'utf8')])))).toEqual([])
})

const textsIn = (folder: string) =>
  new Map(globSync(`${folder}/**/*.ts`).map((file) => [file, readFileSync(file, 'utf8')]))

test('no sibling folders form a circle', () => {
  expect(siblingCircles(textsIn('src'))).toEqual([])
})

test.each(['moves', 'cluster', 'evidence', 'traffic'])('the folders and top files of %s form no circle', (layer) => {
  expect(circles(textsIn(`src/${layer}`), (file) => file.split('/').slice(0, 3).join('/'))).toEqual([])
})

test('a circle of sibling folders is found at any depth, although no files form one', () => {
  const texts = new Map([
    ['src/x/y/a/one.ts', "import { b } from '../b/deep/one.ts'"],
    ['src/x/y/b/two.ts', "import { c } from '../c/one.ts'"],
    ['src/x/y/c/two.ts', "import type { A } from '../a/two.ts'"],
  ])
  expect(circles(texts)).toEqual([])
  expect(siblingCircles(texts)).toEqual([['src/x/y/a', 'src/x/y/b', 'src/x/y/c']])
})

test('a circle through types is found', () => {
  const texts = new Map([
    ['src/top.ts', "import { a } from './a.ts'\nimport { b } from './sub/b.ts'"],
    ['src/a.ts', "import { b } from './sub/b.ts'"],
    ['src/sub/b.ts', "import type {\n  A,\n} from '../a.ts'"],
  ])
  expect(circles(texts)).toEqual([['src/a.ts', 'src/sub/b.ts']])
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
  ['rollback', 'moves', true],
  ['moves', 'cluster', true],
  ['cluster', 'changes', false],
  ['traffic', 'moves', false],
  ['model', 'cluster', false],
])('%s may use %s: %s', (folder, used, isAllowed) => {
  expect(brokenRules(`src/${folder}/b.ts`, `import '../${used}/a.ts'`)).toHaveLength(isAllowed ? 0 : 1)
})

test('a move gets its verdicts from the check alone', () => {
  expect(brokenRules('src/moves/b.ts', "import '../traffic/check.ts'\nimport '../traffic/judge/judge.ts'")).toEqual([
    'src/moves/b.ts:2: src/traffic/judge/judge.ts is behind the check: use src/traffic/check.ts',
  ])
})

test('each folder for earlier releases says which stored form each of its files serves', () => {
  const earlier = globSync('src/*/earlier-releases')
  expect(earlier).toContain('src/model/earlier-releases')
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

test('the page lists the layers in their order', () => {
  const [, section] = /^## Folders$(.*?)^## /ms.exec(`${readFileSync('docs/code.md', 'utf8')}\n## `)
  expect([...section.matchAll(/^\| `((?:src|runbooks)\/[^`]*)` \|/gm)].map(([, layer]) => layer)).toEqual(layers)
})
