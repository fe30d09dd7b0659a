import { expect, onTestFinished, test } from 'vitest'
import type { Lab } from '../../src/lab/lab.ts'
import { kubectl } from './support/default-k3s/ways.ts'
import { editInventory } from './support/edit-inventory.ts'
import { quietLab, takeDown } from './support/fresh-lab.ts'
import { installedFleet, networksOf } from './support/installed-fleet.ts'

const names = ['real-fleet-north', 'real-fleet-south'] as const

/** One server with SQLite and all that K3s brings. It keeps its pod range, so it moves in place. */
async function shop(name: string): Promise<Lab> {
  const lab = await quietLab({ name, servers: 1, agents: 0, disabled: [], say: console.log })
  editInventory(lab, (inventory) => inventory.setIn(['cilium', 'podCidr'], 'keep'))
  return lab
}

/** Each running pod with its address and its containers: a restart gives a container a new id. */
async function podsOf(lab: Lab): Promise<string[]> {
  const columns = 'A:.metadata.name,B:.status.podIP,C:.status.containerStatuses[*].containerID'
  const running = `get pods -A --field-selector status.phase=Running --no-headers -o 'custom-columns=${columns}'`
  const lines = (await kubectl(lab, running)).trim().split('\n')
  return lines.map((line) => line.replaceAll(/ +/g, ' ').trim())
}

test('two clusters move in place through their trials while a worker is killed, and one goes back', async () => {
  onTestFinished(async () => {
    for (const name of names) await takeDown(name)
  })
  const labs = [await shop(names[0]), await shop(names[1])] as const
  const [north, south] = labs
  const fleet = await installedFleet(labs, { trial: '10s', verifyFor: '10s' })
  await fleet.worker(north)
  const doomed = await fleet.worker(south, 'task.afterApply:decision')
  await fleet.planAndApprove()
  const before = await Promise.all(labs.map(podsOf))

  const run = fleet.typed('run')
  expect(await Promise.race([doomed.ended, run])).toMatchObject({ code: 128 + 9 })
  await fleet.worker(south)
  await run
  await fleet.expectMoved()
  const jobs = await fleet.database.rows<{ job: string }>(
    `select split_part(workflow_uuid, '-', 1) as job from dbos.workflow_status where name = 'job' order by created_at`,
  )
  expect(jobs.map(({ job }) => job).join(' ')).toMatch(/^plan plan( move( verify)+ commit( verify)+){2}$/)

  await fleet.typed('rollback', south.name, '--yes')
  expect((await fleet.status()).clusters.map(({ state }) => state)).toEqual(['moved', 'rolled-back'])
  expect(await Promise.all(labs.map(networksOf))).toEqual([['cilium_host'], ['flannel.1']])
  expect(await Promise.all(labs.map(podsOf))).toEqual(before.map((pods) => expect.arrayContaining(pods)))
})
