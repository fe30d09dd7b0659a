import { Semaphore } from 'async-mutex'
import { expect, test } from 'vitest'
import { takePlace } from '../../../src/access/ssh/limiter.ts'

test('a caller that gave up keeps no place, and a place that is freed twice counts once', async () => {
  const places = new Semaphore(1)
  const release = await takePlace(places, 0)
  expect(await takePlace(places, 1)).toBeNull()
  release()
  release()
  expect(await takePlace(places, 10_000)).not.toBeNull()
  expect(await takePlace(places, 1)).toBeNull()
})
