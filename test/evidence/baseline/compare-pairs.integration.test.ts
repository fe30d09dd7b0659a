import { expect, test } from 'vitest'
import { policySpecSchema } from '../../../src/access/kube/policy-spec.ts'
import { comparePairs, judgePairs } from '../../../src/evidence/baseline/compare-pairs.ts'
import type { Evidence } from '../../../src/evidence/baseline/evidence.ts'
import { someFacts } from '../../support/some-facts.ts'
import { bursty, seeded } from '../statistics/simulated.ts'
import { someEvidence, someSeries } from './some-evidence.ts'

const compareAll = (before: Evidence, after: Evidence) => judgePairs(comparePairs(before, after), []).pairs

const id = 'shop/cli>shop/web'
const ok = '.'.repeat(120)
const refused = 'x'.repeat(120)
const silent = 't'.repeat(60)
const inBursts = '......xxxx...............xx.......xxx.....'.repeat(3)

/** Both ends of the pair run, and a policy forbids it. */
function closedShop() {
  const facts = someFacts()
  const [cli, web] = facts.kube.pods
  const pods = [
    { ...cli, name: 'cli' },
    { ...web, name: 'web' },
  ]
  const policies = [{ namespace: 'shop', name: 'closed', spec: policySpecSchema.parse({ podSelector: {} }) }]
  return { ...facts, kube: { ...facts.kube, pods, policies } }
}

const compare = (before: string, after: string, allowed: boolean | null = true) => {
  const facts = allowed === false ? closedShop() : someFacts()
  const [one] = compareAll(
    someEvidence([someSeries(id, before, allowed)], { facts }),
    someEvidence([someSeries(id, after, allowed)], { facts }),
  )
  if (!one) throw new Error('nothing compared')
  return one
}

test.each<[string, string, string, boolean | null, string, RegExp]>([
  ['that works as before', ok, ok, true, 'same', /^$/],
  ['that stopped working', ok, silent, true, 'worse', /no attempt connects now/],
  ['that failed in bursts and works', inBursts, '.'.repeat(240), true, 'fixed', /every attempt connects in time/],
  ['that works, but late each time', ok, 'l'.repeat(60), true, 'worse', /takes a second or more/],
  ['that took 5 s at times', '..l'.repeat(40), ok, true, 'fixed', /connects in time/],
  ['that was rejected and is dropped', refused, silent, false, 'changed-kind', /refused before, timeout now: expected/],
  ['that is dropped in both periods', silent, silent, false, 'same', /^$/],
  ['that connects against the policies', refused, ok, false, 'worse', /connects now, although policies forbid it/],
  ['that no longer connects against the policies', ok, silent, false, 'fixed', /no longer connects/],
  [
    'where nothing listens and the error changed',
    refused,
    silent,
    true,
    'changed-kind',
    /^refused before, timeout now$/,
  ],
  ['to an external address that works again', silent, ok, null, 'fixed', /connects in time/],
  ['with one failure', ok, `${'.'.repeat(119)}x`, true, 'same', /may be chance/],
  ['whose source is gone', ok, 'n'.repeat(60), true, 'not-comparable', /could not be tried now/],
])('a pair %s', (_what, before, after, allowed, verdict, note) => {
  const compared = compare(before, after, allowed)
  expect(compared.verdict).toBe(verdict)
  expect(compared.note).toMatch(note)
})

test('a comparison has shares with intervals, bursts, latency modes and a p-value', () => {
  const { before, after, p } = compare(inBursts, ok)
  expect(before?.bad).toMatchObject({ hits: 27, tries: 126 })
  expect(before?.bad.interval[0]).toBeGreaterThan(0)
  expect(before?.bursts).toMatchObject({ bursts: 9, longestMs: 2000 })
  expect(before?.usualFailure).toBe('refused')
  expect(before?.clusteredP).toBeLessThan(0.001)
  expect(after?.clusteredP).toBeNull()
  expect(after).toMatchObject({ attempts: 120, usualFailure: null, bursts: null })
  expect(p).toBeLessThan(0.05)
  expect(compare('..l'.repeat(40), ok).before?.modes.map(({ medianMs }) => medianMs)).toEqual([1, 5004])
})

test('a pair that was tried in one period only cannot be compared', () => {
  const compared = compareAll(
    someEvidence([someSeries('shop/cli>shop/gone', ok)]),
    someEvidence([someSeries('shop/cli>shop/new', ok)]),
  )
  expect(compared.map(({ verdict, note }) => [verdict, note])).toEqual([
    ['not-comparable', 'not tried now: its source or its destination no longer exists'],
    ['not-comparable', 'not tried before'],
  ])
})

test('a pair is not comparable after policies were changed, but is if Cilium reads the same policies differently', () => {
  const closed = closedShop()
  const facts = { ...closed, kube: { ...closed.kube, policies: [] } }
  const before = someEvidence([someSeries(id, ok, true)], { facts })
  const after = someEvidence([someSeries(id, silent, false)], { facts })
  expect(compareAll(before, after)[0]?.verdict).toBe('worse')
  const changed = { ...after, facts: closed }
  expect(compareAll(before, changed)[0]).toMatchObject({
    verdict: 'not-comparable',
    note: expect.stringMatching(/^After a change that you made, .*shop\/closed/),
  })
})

test('one broken pair among sixty is found and listed first', () => {
  const ids = Array.from({ length: 60 }, (_, at) => `shop/cli-${at}>shop/web`)
  const now = ids.map((one, at) => someSeries(one, at === 41 ? 't'.repeat(20) : ok.slice(0, 20)))
  const compared = compareAll(someEvidence(ids.map((one) => someSeries(one, ok))), someEvidence(now))
  expect(compared[0]).toMatchObject({ id: 'shop/cli-41>shop/web', verdict: 'worse' })
  expect(compared.filter(({ verdict }) => verdict !== 'same')).toHaveLength(1)
})

test('if nothing changed, at most one in twenty comparisons of 40 bursty pairs finds a change', () => {
  const random = seeded(8)
  const ids = Array.from({ length: 40 }, (_, at) => `shop/cli-${at}>shop/web`)
  const texts = () =>
    ids.map((one) =>
      someSeries(
        one,
        bursty(random, 120, 0.08, 4)
          .map((bad) => (bad ? 'x' : '.'))
          .join(''),
      ),
    )
  let alarms = 0
  let afterwards = 0
  for (let round = 0; round < 100; round++) {
    const compared = compareAll(someEvidence(texts()), someEvidence(texts()))
    if (compared.some(({ verdict }) => verdict !== 'same')) alarms++
    afterwards += compared.filter(({ p }) => p !== null && p < 0.05).length
  }
  expect(alarms).toBeLessThanOrEqual(9)
  // Without correction, 200 of 4,000 pairs, plus twice the standard error.
  expect(afterwards).toBeLessThanOrEqual(228)
})
