import { expect, test } from 'vitest'
import { nextInWave, nextWaveSize, stopReason } from '../../src/fleet/waves.ts'

const settings = { largestWave: 8, verifyForMs: 3000, trialMs: 6000, failuresPercent: 25 }
const closed = { timeZone: 'UTC', windows: ['01:00-02:00'] }
const one = (name, state, arrivedMs = 0, verifiedMs = arrivedMs, hours = null) => ({
  name,
  state,
  arrivedMs,
  verifiedMs,
  hours,
})

test.each([
  [
    'nothing commits while one is on its way',
    [one('a', 'trial', 0, 9000), one('b', 'stopped')],
    9000,
    { jobs: [['b', 'move']] },
  ],
  ['the trial is verified now and then', [one('a', 'trial')], 500, { waitMs: 1500 }],
  [
    'it counts from the last arrival',
    [one('a', 'trial', 0, 6500), one('b', 'trial', 1000, 7000)],
    7000,
    { jobs: [['a', 'verify']] },
  ],
  ['then the wave commits', [one('a', 'trial', 0, 6000)], 6000, { jobs: [['a', 'commit']] }],
  ['but only in a window', [one('a', 'trial', 0, 3_500_000, closed)], 3_500_000, { waitMs: 100_000 }],
  ['until then it is watched', [one('a', 'trial', 0, 6000, closed)], 6000, { waitMs: 600_000 }],
  [
    'also while another waits for its maintenance window',
    [one('a', 'moved'), one('b', 'stopped', 0, 0, closed)],
    600_000,
    { jobs: [['a', 'verify']] },
  ],
  ['time alone verifies nothing', [one('a', 'moved')], 99_000, { jobs: [['a', 'verify']] }],
  ['held ones are not waited for', [one('a', 'moved', 0, 3000), one('b', 'held')], 3000, 'done'],
  ['nor one that has missed its window', [one('a', 'approved', 0, 0, closed)], 0, 'done'],
  ['but one that has begun', [one('a', 'stopped', 0, 0, closed)], 0, { waitMs: 3_600_000 }],
])('%s', (_what, members, nowMs, next) => expect(nextInWave(members, settings, nowMs)).toEqual(next))

test.each([
  [1, 0, 1],
  [1, 1, 2],
  [4, 1, 4],
  [8, 8, 8],
])('after a wave of %i that moved %i comes one of %i', (waveSize, moved, size) => {
  expect(nextWaveSize({ waveSize, settings }, moved)).toBe(size)
})

test.each([
  ['lost-node', 1, 'a has a node that no longer answers'],
  ['failed', 1, null],
  ['worse', 2, '2 of 8 in wave 4 failed, and the limit is 25%'],
  ['drift', 2, null],
])('%s as failure %i of a wave of 8: %s', (cause, failures, reason) => {
  expect(stopReason({ name: 'a', cause }, { wave: 4, failures, settings }, 8)).toBe(reason)
})
