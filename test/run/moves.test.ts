import { expect, test } from 'vitest'
import { withPodCidr } from '../../src/inventory/move.ts'
import { movesToCompare } from '../../src/run/moves.ts'
import { choose, planFrom } from '../../src/run/planning.ts'
import { keepInventory } from '../support/kept-facts.ts'
import { someFacts, someInventory } from '../support/some-facts.ts'

const inPlace = 'k3s-flannel-to-cilium-in-place'

test('the pod range chooses the default runbook', async () => {
  expect((await choose(keepInventory, undefined, {})).runbook.name).toBe(inPlace)
  expect((await choose(someInventory, undefined, {})).runbook.name).toBe('k3s-flannel-to-cilium')
  expect((await choose(keepInventory, 'stuck-pods', {})).runbook.name).toBe('stuck-pods')
})

test.each([
  ['k3s-flannel-to-cilium', keepInventory, 'cilium.podCidr: 10.52.0.0/16'],
  ['k3s-flannel-to-cilium-live', keepInventory, 'cilium.podCidr: 10.52.0.0/16'],
  [inPlace, someInventory, 'cilium.podCidr: keep'],
])('%s with the other kind of range says what to write', async (name, inventory, next) => {
  await expect(choose(inventory, name, {})).rejects.toMatchObject({
    exitCode: 2,
    context: { next: expect.stringContaining(next) },
  })
})

test.each([
  ['keep', '10.52.0.0/16'],
  ['10.60.0.0/16', '10.60.0.0/16'],
])('with %s every way is planned, the one in place first', async (podCidr, own) => {
  const ways = movesToCompare({ ...keepInventory, cilium: { ...keepInventory.cilium, ...withPodCidr(podCidr) } })
  expect(ways.map(({ inventory }) => inventory.cilium.podCidr)).toEqual(['keep', own, own, own])
  const plans = await Promise.all(
    ways.map(async ({ runbook, options, inventory }) =>
      planFrom(someFacts(), inventory, await choose(inventory, runbook, options)),
    ),
  )
  const saysRestart = ({ findings }) => findings.some(({ title }) => title.startsWith('PodDisruptionBudgets'))
  expect(plans.map(saysRestart)).toEqual([false, true, true, true])
})
