import { expect, test } from 'vitest'
import type { Pod } from '../../bench/in-place/api.ts'
import { type Attempt, longestGap, newcomerFigures, podLedger } from '../../bench/in-place/figures.ts'
import { newcomerIds } from '../../bench/in-place/paths.ts'

/** One character a round: `+` was answered after 1 ms. */
const attempts = (marks: string): Attempt[] =>
  [...marks].map((mark, at) => ({ startMs: at * 200, answerMs: mark === '+' ? at * 200 + 1 : null }))

const pod = (name: string, more: Partial<Pod> = {}): Pod => ({
  uid: name,
  name,
  namespace: 'web',
  app: name,
  node: 's1',
  address: '10.42.0.5',
  restarts: 0,
  isOnHostNetwork: false,
  isRunning: true,
  isEnding: false,
  isReady: true,
  ...more,
})

test('a gap lasts until the next answer, or until the end', () => {
  expect(longestGap(attempts('+-+--+'), 1200)).toEqual({ ms: 401, at: '1970-01-01T00:00:00.600Z' })
  expect(longestGap(attempts('++--'), 5000).ms).toBe(4600)
  expect(longestGap([{ startMs: 0, answerMs: 700 }], 5000).ms).toBe(700)
})

test.each([
  ['open at first, then closed', '++------', 400, 0],
  ['open again after it refused', '------++', 0, 2],
  ['never closed', '+'.repeat(53), null, 3],
])('a new pod that is %s', (_what, marks, refusesAfterMs, gotThrough) => {
  const { reached, refuses } = newcomerIds('new')
  const tried = new Map([
    [reached, attempts('+')],
    [refuses, attempts(marks)],
  ])
  expect(newcomerFigures(pod('new'), { attempts: tried, lost: new Map() })).toMatchObject({
    reachesAfterMs: null,
    refusesAfterMs,
    gotThrough,
  })
})

test('the ledger notes restarts, lost pods, and addresses that change or are given out twice', () => {
  const ledger = podLedger()
  const see = (...pods: Pod[]) => ledger.see(pods, () => false, new Map([['10.42.0.1', 's1']]))
  see(pod('a'), pod('b', { address: '10.42.0.6' }), pod('done', { isEnding: true }))
  see(pod('a', { address: undefined }), pod('c', { address: '10.42.0.1' }))
  see(pod('a', { address: '10.42.0.7', restarts: 1 }), pod('c', { address: '10.42.0.1' }))
  expect(Object.values(ledger.figures()).flatMap((notes) => notes.map(({ what }) => what))).toEqual([
    'web/a',
    'web/b',
    'web/a: 10.42.0.5 to 10.42.0.7',
    '10.42.0.1: s1, web/c',
  ])
})

test('a container that never ran has not restarted; one that ended between two looks has', () => {
  const ledger = podLedger()
  const see = (...pods: Pod[]) => ledger.see(pods, () => false, new Map())
  see(pod('a', { isRunning: false }), pod('b', { isRunning: false }))
  see(pod('a', { restarts: 1 }), pod('b', { restarts: 1, lastEnd: { reason: 'Error', exitCode: 1, message: 'oh' } }))
  expect(ledger.figures().restarted.map(({ what }) => what)).toEqual(['web/b: Error 1 oh'])
})
