import { expect, test } from 'vitest'
import { addressGapInPreviewMs } from '../../bench/gate/restarts.ts'
import { screenOf } from '../docs/excerpts/screen.ts'
import { Story } from './sick/story.ts'
import { shopAtEnd } from './verdict/shop.ts'

test("from ServiceLB to a pool, no probe uses ServiceLB's pods, and the rollback announces a gap that the gate can read", async () => {
  const site = await shopAtEnd()
  const { reachability, ways } = JSON.parse(site.runs[0].disk.files['records/before.json'].text)
  const ends = [...reachability, ...ways].flatMap(({ from, to }) => [from, to])
  expect(ends).toContain('host-port:s1')
  expect(ends.filter((end) => end.includes('svclb'))).toEqual([])

  const { text } = await screenOf(new Story(site), 'rollback', 80)
  expect(addressGapInPreviewMs(text), text).toBeGreaterThanOrEqual(60_000)
})

test('a take-over whose rollback would leave ServiceLB off is refused until that is accepted', async () => {
  const first = await shopAtEnd()
  const dies = async (point: string) =>
    expect(await new Story(first).play(`rollback, kill at task.${point}`)).toMatchObject({ code: 'killed' })
  const elsewhere = (...names: string[]) => {
    const inventory = { ...first.inventory, accept: [...first.inventory.accept, ...names] }
    return Object.assign(first.fork(), { runs: [], inventory }).exit('rollback')
  }

  await dies('beforeUndo:servicelb-off-flags')
  expect(await elsewhere()).toEqual({
    code: 3,
    error: expect.stringMatching(/has switched ServiceLB off.*"address-ends:shop\/front"/s),
  })
  expect(await elsewhere('address-ends:shop/front')).toEqual({ code: 0, error: null })

  // The first machine is not refused, and switches ServiceLB on again. After that, nobody is.
  await dies('afterUndo:servicelb-off-servers-back')
  expect(await elsewhere()).toEqual({ code: 0, error: null })
})

test("another machine finishes a rollback that has died while Cilium still had the stages' values", async () => {
  const first = await shopAtEnd()
  const killed = await new Story(first).play('rollback, kill at task.beforeUndo:kube-proxy-off-flags')
  expect(killed).toMatchObject({ code: 'killed' })
  const inventory = { ...first.inventory, accept: [...first.inventory.accept, 'address-ends:shop/front'] }
  const other = Object.assign(first.fork(), { runs: [], inventory })
  expect(await other.exit('rollback')).toEqual({ code: 0, error: null })
  for (const { runs } of Object.values(other.state.nodes)) expect(runs).toMatchObject({ flannel: true, proxy: true })
})
