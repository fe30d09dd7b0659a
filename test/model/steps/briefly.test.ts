import { expect, test } from 'vitest'
import { KubeError, KubeUnreachableError } from '../../../src/access/kube/errors.ts'
import { HostKeyError } from '../../../src/access/ssh/errors.ts'
import { tryToRead, tryToWrite } from '../../../src/model/steps/briefly.ts'
import { ToyClock } from '../../engine/toy/clock.ts'

const many = Array.from({ length: 100 }, (_, at) => at)

/** @param write gets the number of writes before it */
async function tried(items: number[], write: (count: number, clock: ToyClock) => Promise<unknown>) {
  const clock = new ToyClock()
  const beganMs = clock.nowMs()
  let sent = 0
  const missed = await tryToWrite({ clock }, items, () => write(sent++, clock))
  const [tookMs, sentInTime] = [clock.nowMs() - beganMs, sent]
  await clock.sleep(120_000)
  expect(sent).toBe(sentInTime)
  return { whys: missed.map(({ why }) => why), tookMs, sent }
}

test('a webhook that hangs costs all writes together 10 s, and none is sent later', async () => {
  const { whys, tookMs } = await tried(many, (_, clock) => clock.sleep(30_000))
  expect([whys, tookMs]).toEqual([many.map(() => 'no answer in 10 s'), 10_000])
})

test('a refusal is not repeated, and its reason is cut to one short line', async () => {
  const refuse = () => Promise.reject(new KubeError(403, `denied:\n\n${'x'.repeat(1_000)}`))
  expect(await tried([1], refuse)).toEqual({ whys: [`denied: ${'x'.repeat(292)}…`], tookMs: 0, sent: 1 })
})

test.each([new KubeError(409, 'changed'), new KubeError(500, 'no webhook'), new KubeUnreachableError('down')])(
  'a failure that may pass is repeated, for 10 s: %s',
  async (error) => {
    expect(await tried([1], async (count) => count > 1 || Promise.reject(error))).toMatchObject({ whys: [], sent: 3 })
    expect(await tried([1], () => Promise.reject(error))).toMatchObject({ whys: [error.message], tookMs: 10_000 })
  },
)

test.each([new TypeError('a bug'), new HostKeyError('another key')])('it does not swallow %s', async (error) => {
  await expect(tried([1], () => Promise.reject(error))).rejects.toBe(error)
  await expect(tryToRead({ clock: new ToyClock() }, {}, Promise.reject(error))).rejects.toBe(error)
})

test('a slow read is given up only in a rollback', async () => {
  const clock = new ToyClock()
  const slow = () => clock.sleep(30_000).then(() => 1)
  expect(await tryToRead({ clock }, {}, slow())).toEqual({ answer: 1 })
  expect(await tryToRead({ clock }, { isRollback: true }, slow())).toEqual({ why: 'no answer in 10 s' })
})
