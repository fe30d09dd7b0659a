/** A digest that let its reader test a guess at a secret would differ between two clusters that differ only in their secrets. */
import { expect, test } from 'vitest'
import { inventoryOf } from './base.ts'
import { unitFile } from './cluster/k3s.ts'
import { makeCluster } from './cluster/make.ts'
import { journalBytes } from './operator/disk.ts'
import { rest, shapeWith } from './owner/deeds.ts'
import { Site } from './owner/site.ts'
import { Planted, plantInCluster } from './planted-secrets.ts'
import { Simulation } from './simulation.ts'

/** With flannel's flags in the unit, which the run must edit although it has a token. */
async function moved(ending: string, until: string) {
  const shape = { ...shapeWith(1), flags: 'unit' } as const
  const site = new Site(new Simulation(makeCluster(shape, 1)), inventoryOf(shape))
  plantInCluster(site.state, new Planted(ending))
  const unit = () => site.state.nodes.s1.files[unitFile(site.state.nodes.s1)].text
  const before = unit()
  expect(await site.type(`run --until ${until}`)).toBeNull()
  expect(unit()).toContain('flannel-backend=none')
  await rest(site)
  return { site, isRestored: () => unit() === before }
}

test('nothing outside the backups depends on the secrets of the nodes and the API', async () => {
  const stored = async (ending: string) => {
    const { site, isRestored } = await moved(ending, 'commit-agents')
    const [{ of, disk }] = site.runs
    expect(await site.type('rollback')).toBeNull()
    expect(isRestored()).toBe(true)
    const records = Object.entries(disk.files).filter(([path]) => !path.startsWith('backups/'))
    const { id, createdAt } = of.plan
    const plan = JSON.stringify([of.plan, of.facts]).replaceAll(id, '').replaceAll(createdAt, '')
    // These cover the plan's id, and the lines before.
    const journal = Buffer.from(journalBytes(disk))
      .toString()
      .replaceAll(id, '')
      .replaceAll(/"(prev|planDigest)":"[^"]+"/g, '')
    return [plan, journal, ...records.map(([, { text }]) => text)].join('\n').split(/[\n,]/)
  }
  const [one, other] = [await stored('x7'), await stored('y8')]
  expect(one.length).toBeGreaterThan(1000)
  expect(one.filter((line, at) => line !== other[at]).slice(0, 5)).toEqual([])
})

test('the edit of an argument is found although the facts hide its value', async () => {
  const shape = shapeWith(1)
  const site = new Site(new Simulation(makeCluster(shape, 1)), inventoryOf(shape))
  const { s1 } = site.state.nodes
  s1.runs.args.push('--kubelet-arg', 'own=former')
  s1.unit.words.push('--kubelet-arg', 'own=edited')
  const refusal = await site.type('run')
  expect(refusal).toContain('own under kubelet-arg has been added, changed or removed')
  expect(refusal).not.toMatch(/=(former|edited)/)
})

test('another machine restores a unit with a token byte for byte', async () => {
  const { site, isRestored } = await moved('x7', 'commit-agents')
  site.runs = []
  expect(await site.type('rollback')).toBeNull()
  expect(isRestored()).toBe(true)
})
