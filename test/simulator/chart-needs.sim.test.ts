/** What the chart's installation needs of the cluster: the image of K3s' helm Job, and objects that it does not create. */
import { expect, test } from 'vitest'
import { askJobImages } from '../../src/changes/release/job-image.ts'
import { plan as makePlan } from '../../src/engine/planner.ts'
import type { Facts } from '../../src/model/facts/facts.ts'
import { runbookOf } from '../../src/run/chosen-runbook.ts'
import { prepare } from './base.ts'
import { inPlace } from './campaign.ts'
import { accessOf, readerOf } from './operator/context.ts'
import { arrive } from './play.ts'

const base = await prepare({ ...inPlace, servers: 1, agents: 1, hostPort: false })
const { inventory, plan, facts } = base.run

test("the run pulls the helm Job's image on the servers, and a rollback removes it", async () => {
  const simulation = base.simulation.fork()
  const jobImages = await simulation.drive(() =>
    simulation.process('alice', (process) => askJobImages(accessOf(process, inventory).nodes, facts, inventory.cilium)),
  )
  const read = { ...facts, jobImages } as Facts
  const planned = {
    ...base,
    run: { ...base.run, facts: read, plan: makePlan(runbookOf(plan.runbook, inventory), {}, read, plan) },
  }
  const havingIt = () =>
    Object.values(simulation.state.nodes).flatMap(({ name, images }) =>
      String(images).includes('klipper-helm') ? name : [],
    )
  expect(havingIt()).toEqual([])
  expect(await arrive(simulation, planned, 'forward')).toBe('arrived')
  expect(havingIt()).toEqual(['s1'])
  expect(await arrive(simulation, planned, 'back')).toBe('arrived')
  expect(havingIt()).toEqual([])
})

test('a Secret that was deleted after the plan is missed when the facts are read again', async () => {
  const simulation = base.simulation.fork()
  const wanted = { object: { kind: 'Secret', namespace: 'kube-system', name: 'keys' }, entries: [] }
  const planned = { ...facts, needed: [{ ...wanted, found: { lacks: [] } }] } as Facts
  const read = async (family: string) =>
    (await simulation.drive(() =>
      simulation.process('alice', (process) => readerOf(process, inventory).read([family], [], planned)),
    )) as Facts
  expect((await read('kube')).needed).toEqual(planned.needed)
  expect((await read('needed')).needed).toEqual([{ ...wanted, found: null }])
})
