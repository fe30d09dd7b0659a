/** A Helm value that plans hide, and that the owner sets by hand after a run has written the release. */
import { expect, test } from 'vitest'
import { inventoryOf } from './base.ts'
import { makeCluster } from './cluster/make.ts'
import { journalBytes } from './operator/disk.ts'
import { deployed, rest, setValues, shapeWith } from './owner/deeds.ts'
import { Site } from './owner/site.ts'
import { Simulation } from './simulation.ts'

const shape = shapeWith(1)
const moved = new Site(new Simulation(makeCluster(shape, 1)), inventoryOf(shape))
expect(await moved.type('run')).toBeNull()
await setValues(moved, { podAnnotations: { changed: 'first-s3cret', kept: 'kept-s3cret' } })
moved.inventory = {
  ...moved.inventory,
  cilium: { ...moved.inventory.cilium, values: { podAnnotations: { changed: 'second-s3cret' } } },
}
expect(await moved.type('run --runbook your-cilium')).toBeNull()
await rest(moved)

const annotations = (site: Site) => deployed(site.state).values.podAnnotations
const former = { changed: 'first-s3cret', kept: 'kept-s3cret' }

test('without an edit, the rollback restores the former value', async () => {
  const site = moved.fork()
  expect(annotations(site)).toEqual({ ...former, changed: 'second-s3cret' })
  expect(await site.type('rollback')).toBeNull()
  expect(annotations(site)).toEqual(former)
})

test.each(['changed', 'kept'])('an edit of %s stops the rollback until it is accepted', async (key) => {
  const site = moved.fork()
  await setValues(site, { podAnnotations: { ...annotations(site), [key]: 'third-s3cret' } })
  const name = `value-dropped:podAnnotations.${key}`
  const refusal = await site.type('rollback')
  expect(refusal).toContain(name)
  expect(annotations(site)[key]).toBe('third-s3cret')

  const [run] = site.runs
  run.of = { ...run.of, inventory: { ...run.of.inventory, accept: [name] } }
  expect(await site.type('rollback')).toBeNull()
  expect(annotations(site)).toEqual(former)
  expect(refusal + Buffer.from(journalBytes(run.disk))).not.toContain('s3cret')
})
