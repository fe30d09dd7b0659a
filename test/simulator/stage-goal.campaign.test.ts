import { expect, test } from 'vitest'
import { sampleOrAll } from '../support/all-cases.ts'
import type { Alter } from './play.ts'
import { playSeed, prepareStarts } from './stages/seeds.ts'

const starts = await prepareStarts()
const seeds = Array.from({ length: sampleOrAll(4, 15) }, (_, at) => at + 1)

test('whenever a command ends with 0, every node that answers runs the values that it claims', async () => {
  const played = []
  for (const seed of seeds) played.push({ seed, ...(await playSeed(starts, seed)) })
  expect(played.filter(({ wrong }) => wrong.length > 0)).toEqual([])
  expect(played.filter(({ judged }) => judged === 0)).toEqual([])
})

const blindToJoined: Alter = (context) => {
  const { kube, nodes } = context.world
  const list: typeof kube.list = async (kind, options) =>
    (await kube.list(kind, options)).filter(
      ({ metadata }) => kind.kind !== 'Node' || nodes.names.includes(metadata.name),
    )
  return { ...context, world: { ...context.world, kube: { ...kube, list } } }
}

test('its judge notices if the nodes are taken from the inventory', async () => {
  let wrong = ''
  for (let seed = 1; seed <= 50 && wrong === ''; seed++)
    wrong = (await playSeed(starts, seed, { context: blindToJoined })).wrong.join()
  expect(wrong).toMatch(/other values run: a[34]/)
})
