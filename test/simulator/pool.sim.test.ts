import { expect, test } from 'vitest'
import { addressGapInPreviewMs } from '../../bench/gate/restarts.ts'
import { screenOf } from '../docs/excerpts/screen.ts'
import { Story } from './sick/story.ts'
import { moved, shopOnFlannel } from './verdict/shop.ts'

test("from ServiceLB to a pool, no probe uses ServiceLB's pods, and the rollback announces a gap that the gate can read", async () => {
  const site = await moved(shopOnFlannel())
  expect(await site.type('resume')).toBeNull()
  const { reachability, ways } = JSON.parse(site.runs[0].disk.files['records/before.json'].text)
  const ends = [...reachability, ...ways].flatMap(({ from, to }) => [from, to])
  expect(ends).toContain('host-port:s1')
  expect(ends.filter((end) => end.includes('svclb'))).toEqual([])

  const { text } = await screenOf(new Story(site), 'rollback', 80)
  expect(addressGapInPreviewMs(text), text).toBeGreaterThanOrEqual(60_000)
})
