/** What the manual and a plan make of the record. */
import { describe, expect, test } from 'vitest'
import { coreProofs, coreTable, otherTests, slowTestTable } from '../../packaging/reference/slow-tests.ts'
import { closestTestText } from '../../src/cluster/cilium/tested.ts'
import { choose } from './catalog.ts'
import { runsOf, whyDue } from './record.ts'

const run = (more = {}, k3s = '1.37.4') => ({
  ...{ result: 'passed', commit: '0123abcd', release: '0.30.0', code: 'now' },
  ...{ startedAt: '2027-01-09T00:00:00Z', tookMs: 60_000 },
  builds: {
    k3s: { tag: `v${k3s}+k3s1`, commit: '75430119', from: 'changed source' },
    cilium: { tag: 'v1.19.6', commit: '9a898243', from: 'source' },
  },
  ...more,
})
const failure = { result: 'failed', reason: 'a case' }
const repeat = (last, next) => ({ ...next, earlier: runsOf(last) })
const eachPart = (entry) => Object.fromEntries(choose(['core']).map(({ name }) => [name, entry]))
const commit = 'core/in-place/commit'

const results = (record) =>
  [...coreTable(record, '0.30.1').matchAll(/^\| the (?!core)(\w+).*?\| ([\d.]+) .*?\|.*?\| (.*?) \| (.*?) \|$/gm)].map(
    (cells) => cells.slice(1).join(' ').trim(),
  )
const planSays = (record, k3s = 'v1.37.4+k3s1') =>
  closestTestText({ k3s, cilium: '1.19.6', servers: 3, network: [] }, coreProofs(record, '0.30.1'))

describe('the core', () => {
  test("has passed once all its parts have, and a story's time is that of its parts", () => {
    expect(results(eachPart(run()))).toEqual(['move 1.37.4 passed 13.0', 'other 1.37.4 passed 6.0'])
    expect(planSays(eachPart(run()))).toBe(
      'closest to this cluster: 3 servers, VXLAN, K3s 1.37.4 built from its tag, with changes, and Cilium 1.19.6 built from its tag',
    )
  })

  test.each([
    [undefined, 'lacks a pass of `commit`'],
    [run({ commit: '0123abcd-dirty' }), 'lacks a pass of `commit`'],
    [run({ skipped: ['a case'] }), 'lacks a pass of `commit`'],
    [run({ release: '0.29.3' }), 'lacks a pass of `commit`'],
    [run({ code: 'before', startedAt: '2027-01-08T00:00:00Z' }), 'lacks a pass of `commit`'],
    [run(failure), '**failed** in `commit`'],
  ])('proves no move if one part has %j', (entry, said) => {
    const record = { ...eachPart(run()), [commit]: entry }
    expect(results(record)).toEqual([`move 1.37.4 ${said}`, 'other 1.37.4 passed 6.0'])
    expect(planSays(record)).toContain('no recorded move')
  })

  test('passes when the part that failed is repeated on the same code, and not after a change', () => {
    const repeated = (code) => ({
      ...eachPart(run()),
      [commit]: repeat(run(failure), run({ code, startedAt: '2027-01-10T00:00:00Z' })),
    })
    expect(results(repeated('now'))).toEqual(['move 1.37.4 passed 13.0', 'other 1.37.4 passed 6.0'])
    expect(slowTestTable(repeated('now'))).toContain(`| \`${commit}\` | passed | 0.30.0 | 1.0 | 2 | 1 |`)
    expect(results(repeated('mended'))).toEqual([
      expect.stringMatching(/^move 1.37.4 lacks a pass of `cluster`, .*`switch-back`, `usual-values`/),
      'other 1.37.4 passed only before the last change of the code 6.0',
    ])
  })

  test('has a result for each pair of builds, and a plan names the nearer pass', () => {
    const record = eachPart(repeat(run(), run({}, '1.37.1')))
    for (const version of ['1.37.4', '1.37.1'])
      expect(planSays(record, `v${version}+k3s1`)).toContain(`K3s ${version} `)
    record[commit] = repeat(run(failure), run({}, '1.37.1'))
    expect(results(record)).toContain('move 1.37.4 **failed** in `commit`')
    expect(planSays(record)).toContain('K3s 1.37.1 ')
    expect(whyDue(record[commit], { release: '0.30.0', code: 'now' })).toMatch(/^failed on K3s 1\.37\.4 .*: a case$/)
  })
})

test('the other tests are listed by whether this release has passed them', () => {
  const record = { 'real/flows': run(), 'real/fleet': run({ release: '0.20.3' }), 'real/sick': run(failure) }
  const lists = otherTests(record, '0.30.1').split(/^These /m)
  const headingOf = (name) => lists.find((list) => list.includes(`\`${name}\``)).split(':')[0]
  expect(['real/flows', 'real/fleet', 'real/sick', 'real/hosts'].map(headingOf)).toEqual([
    'have passed on this release',
    'have passed only on an earlier release',
    '**failed** when they last ran',
    'have no recorded run',
  ])
})
