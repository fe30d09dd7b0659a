import { onTestFinished, test } from 'vitest'
import { quietLab, takeDown } from './support/fresh-lab.ts'
import { installedFleet } from './support/installed-fleet.ts'

const names = ['fleet-north', 'fleet-south']

test('two practice clusters are planned, approved at once, and moved in two waves', async () => {
  onTestFinished(async () => {
    for (const name of names) await takeDown(name)
  })
  const labs = await Promise.all(names.map((name) => quietLab({ name, servers: 1, agents: 0 })))
  const fleet = await installedFleet(labs, { verifyFor: '1s' })
  await Promise.all(labs.map((lab) => fleet.worker(lab)))
  await fleet.planAndApprove()
  await fleet.typed('run')
  await fleet.expectMoved()
})
