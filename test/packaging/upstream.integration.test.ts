import { execFileSync, spawnSync } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { check, type Project } from '../../packaging/upstream/check.ts'
import { git } from '../../packaging/upstream/history.ts'
import { cilium, k3s } from '../../packaging/upstream/projects.ts'
import { traced } from '../../src/base/releases.ts'
import * as ofCilium from '../../src/cluster/cilium/release-table.ts'
import * as ofK3s from '../../src/cluster/k3s/release-table.ts'

const clone = mkdtempSync(join(tmpdir(), 'upstream-'))
afterAll(() => rmSync(clone, { recursive: true }))
git(clone, 'init', '--quiet', '--bare')

const data = (text: string) => `data ${Buffer.byteLength(text)}\n${text}\n`
const somebody = 'A <a@example.org> 0 +0000'
const feed = (input: string) =>
  execFileSync('git', ['-C', clone, 'fast-import', '--quiet'], { input, encoding: 'utf8' })

function commit(parent: string | null, message: string, tags: string[] = [], files: Record<string, string> = {}) {
  return feed(
    [
      `commit refs/heads/${crypto.randomUUID()}\nmark :1\ncommitter ${somebody}\n${data(message)}`,
      parent === null ? '' : `from ${parent}\n`,
      ...Object.entries(files).map(([path, text]) => `M 644 inline ${path}\n${data(text)}`),
      // Cilium's tags are annotated, and those of K3s are not.
      ...tags.map((tag) =>
        tag.includes('+')
          ? `reset refs/tags/${tag}\nfrom :1\n`
          : `tag ${tag}\nfrom :1\ntagger ${somebody}\n${data(tag)}`,
      ),
      'get-mark :1\n',
    ].join(''),
  ).trim()
}

// The main branch brings a fault and repairs it. The branch of 1.1 gets only the fault, under another subject.
const files = { 'pkg/a.go': 'a\n', 'pkg/cited.go': 'a\n', 'pkg/same.go': 'a\n', 'go.mod': 'router v1\nother v1\n' }
const start = commit(null, 'Start', ['v1.1.0'], files)
const fault = commit(start, 'Save stack', ['v1.2.0-rc.1', 'v1.2.0'], { 'pkg/a.go': 'b\nc\n' })
const fix = commit(fault, `Clear the flag\n\nFixes: ${fault.slice(0, 12)} ("Save stack")`, ['v1.2.1+k3s1'], {
  'pkg/cited.go': 'b\n',
  'go.mod': 'router v2\nother v2\n',
})
const backport = commit(start, `[v1.1] Save stack\n\n[ upstream commit ${fault} ]`, ['v1.1.1'])
const release = commit(backport, 'Release', ['v1.1.2'])
const rebuild = commit(release, 'Rebuild', ['v1.1.2+k3s2'])

const checked = (more: Partial<Project>, sources = {}) =>
  check(
    clone,
    {
      name: 'X',
      table: 'table',
      traits: {},
      oldest: '1.1.0',
      tested: 'v1.1.0',
      dependencies: [],
      code: ['pkg'],
      ...more,
    },
    sources,
  )
const problemsOf = (range: string, commits: object) => checked({ traits: { hole: traced(range, commits) } }).problems
const short = (hash: string) => hash.slice(0, 11)

test('a range that is that of the tags has no problem', () => {
  expect(problemsOf('~1.1.1 || 1.2.0', { from: [short(fault), short(backport)], until: [short(fix)] })).toEqual([])
  expect(problemsOf('<1.2.1', { until: [fix] })).toEqual([])
})

test('a backport that the table does not know is found, and so are its releases', () => {
  expect(problemsOf('>=1.2.0', { from: [short(fault)], until: [fix] })).toEqual([
    `table: hole: add to "from": ${short(backport)} [v1.1] Save stack`,
    'table: hole: add to its range: 1.1.1 to 1.1.2',
    'table: hole: remove from its range: 1.2.1',
  ])
})

test('of two tags with one version, the later one counts', () => {
  expect(problemsOf('1.1.2', { from: [rebuild] })).toEqual([])
})

test('a backport leads to its original', () => {
  expect(problemsOf('>=1.1.1', { from: [backport] })).toEqual([
    `table: hole: add to "from": ${short(fault)} Save stack`,
  ])
})

test('a commit that no release has is a problem', () => {
  expect(problemsOf('*', { until: ['0000000'] })).toEqual(['table: hole: no release contains 0000000'])
})

test('every release that can be advised has a tag, and every newer tag is named', () => {
  expect(checked({ newest: ['1.2.1', '1.1.2'] }).problems).toEqual([])
  expect(checked({ newest: ['1.1.3'] }).problems).toEqual([
    'table: series: 1.1.3 has no current tag',
    'table: series: add the release 1.2.1',
  ])
})

test('it lists the files that we depend on and that have changed, and what may be a fix', () => {
  const dependencies = [
    { paths: ['pkg/a.go', 'pkg/same.go'], ours: 'a.ts' },
    { paths: ['go.mod'], lines: /router/, ours: 'rules.ts' },
  ]
  const traits = { hole: traced('>=1.1.1', { from: [fault, backport] }) }
  expect(checked({ dependencies, traits }, { 'b.ts': '// Source: pkg/cited.go, pkg/of-another.go.' })).toMatchObject({
    problems: [],
    changes: [
      `may end hole: ${short(fix)} Clear the flag`,
      'git diff v1.1.0 v1.2.1+k3s1',
      '  pkg/a.go (+2 -1): a.ts',
      '  go.mod: rules.ts',
      '    -router v1',
      '    +router v2',
      '  pkg/cited.go (+1 -1): b.ts',
    ],
  })
  expect(checked({ dependencies, traits, tested: 'v1.2.1+k3s1' }).changes).toEqual([])
})

test('a file that the tested release lacks is a problem', () => {
  expect(checked({ dependencies: [{ paths: ['pkg/moved.go'], ours: 'a.ts' }] }).problems).toEqual([
    expect.stringMatching(/v1.1.0 has no pkg\/moved.go/),
  ])
})

describe('with a later series that has only pre-releases', () => {
  const values = (isOn: boolean, tag: string) => `policy: {enabled: ${isOn}}\nimage: {tag: ${tag}}\n`
  const made: Record<string, string> = {}
  beforeAll(() => {
    const base = commit(fix, 'Branch', ['v2.0.0'], { 'values.yaml': values(false, 'a') })
    const repair = (subject: string, of: string) => `${subject}\n\nFixes: ${of.slice(0, 12)}`
    const feature = commit(base, 'Turn it on', ['v2.1.0-rc9+k3s1'], {
      'values.yaml': `${values(true, 'b')}added: {some: true, other: false}`,
      'pkg/new.go': 'a',
    })
    const ofFeature = commit(feature, repair('Mend the feature', feature), [], { 'pkg/new.go': 'b' })
    const ported = commit(ofFeature, repair('Check the number', start), [], { 'pkg/a.go': 'd' })
    made.unported = commit(ported, repair('Zero the buffer', start), ['v2.1.0-rc10+k3s1'], { 'pkg/a.go': 'e' })
    made.backport = commit(base, `[v2.0] Check the number\n\n[ upstream commit ${ported} ]`, [], { 'pkg/a.go': 'd' })
    commit(made.backport, 'Test it', ['v2.0.1'], { 'pkg/a_test.go': 'a', README: 'a' })
  })
  afterAll(() => git(clone, 'tag', '--delete', ...git(clone, 'tag', '--list', 'v2*').trim().split('\n')))
  const since = (more: Partial<Project>) => checked({ tested: 'v2.0.0', ...more })

  test('the newest of them is compared, and a changed default is shown', () => {
    expect(since({ dependencies: [{ paths: ['values.yaml'], defaultsBut: /^image/, ours: 'v.ts' }] })).toMatchObject({
      compared: ['v2.0.1', 'v2.1.0-rc10+k3s1'],
      changes: [
        'git diff v2.0.0 v2.1.0-rc10+k3s1',
        '  values.yaml: v.ts',
        '    added.some: absent -> true',
        '    policy.enabled: false -> true',
      ],
    })
  })

  test('a range and the series must be right for it', () => {
    expect(problemsOf('*', { until: [made.unported] })).toEqual(['table: hole: remove from its range: 2.1.0-rc10'])
    expect(since({ newest: ['2.0.1'] }).problems).toEqual(['table: series: add the release 2.1.0-rc10'])
  })

  test('it lists the fixes that the tested and the newest release lack, although no table knows their faults', () => {
    expect(since({}).fixes).toEqual([
      'v2.0.0 lacks, of v2.0.1:',
      `  ${short(made.backport)} [v2.0] Check the number`,
      'v2.0.1 lacks, of v2.1.0-rc10+k3s1:',
      `  ${short(made.unported)} Zero the buffer`,
    ])
  })
})

test('the script refuses a clone of something else', () => {
  const { status, stderr } = spawnSync(process.execPath, ['packaging/upstream/main.ts', clone, clone], {
    encoding: 'utf8',
  })
  expect([status, stderr]).toEqual([2, expect.stringMatching(/has no tag v.*\nNext: name a full clone of K3s/)])
})

test.each([
  [ofK3s, k3s],
  [ofCilium, cilium],
])('every trait of a table names commits, and is checked', (table, { traits }) => {
  const all = Object.entries(table).filter(([, value]) => typeof value === 'function' && 'first' in value)
  expect(Object.keys(traits)).toEqual(all.map(([name]) => name))
  for (const [name, { commits }] of Object.entries(traits))
    expect([...(commits.from ?? []), ...(commits.until ?? [])].join(' '), name).toMatch(/^([0-9a-f]{11} ?)+$/)
})
