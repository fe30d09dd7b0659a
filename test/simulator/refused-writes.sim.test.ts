/** An admission policy that denies our writes: what pre-flight says, and that a run does without those that it can. */
import { expect, test } from 'vitest'
import { publishedAnnotation } from '../../src/access/kube/facts.ts'
import { plan as makePlan } from '../../src/engine/planner.ts'
import type { Facts } from '../../src/model/facts/facts.ts'
import { runbookOf } from '../../src/run/chosen-runbook.ts'
import { prepare } from './base.ts'
import { inPlace } from './campaign.ts'
import type { ClusterState } from './cluster/state.ts'
import { differences, endStateOf } from './end-state.ts'
import { readerOf } from './operator/context.ts'
import { arrive, runState } from './play.ts'
import type { Simulation } from './simulation.ts'

const base = await prepare({ ...inPlace, servers: 1, agents: 1, hostPort: false })
const { inventory, plan, facts } = base.run

async function tried(denies?: ClusterState['denies']) {
  const simulation = base.simulation.fork()
  Object.assign(simulation.state, { denies })
  const read = (await simulation.drive(() =>
    simulation.process('alice', (process) => readerOf(process, inventory).read(['writes'], [], facts)),
  )) as Facts
  const findings = () =>
    makePlan(runbookOf(plan.runbook, inventory), {}, read, plan).findings.filter(({ id }) => id === 'writes-allowed')
  return { simulation, read, findings }
}

test('pre-flight tries each kind of write, and changes nothing', async () => {
  const { simulation, read, findings } = await tried()
  expect(read.writes?.map(({ purpose }) => purpose)).toEqual(
    expect.arrayContaining(['chart', 'label', 'decision', 'cordon', 'suspend', 'taint', 'service']),
  )
  expect(findings()).toMatchObject([{ level: 'fine' }])
  expect(differences(endStateOf(base.simulation.state), endStateOf(simulation.state))).toEqual([])
})

test('facts without these answers get no finding', () => {
  expect(plan.findings.filter(({ id }) => id === 'writes-allowed')).toEqual([])
})

test('a denied write blocks if the move needs it, and else warns of what follows', async () => {
  const { findings } = await tried('all but Leases')
  expect(findings().map(({ level, detail }) => `${level}: ${detail}`)).toEqual([
    expect.stringMatching(/^blocks: .* HelmChart kube-system\/cilium \(admission webhook .* denied the request\)$/),
    expect.stringMatching(/^blocks: .* the label .* Node a1, Node s1 /),
    expect.stringMatching(/^blocks: .* ConfigMap kube-system\/cni-migrate-handover, Role /),
    expect.stringMatching(/^warns: .* taint .* A node that joins/),
    expect.stringMatching(/^blocks: .* publishNotReadyAddresses on Service .* refuse all clients/),
  ])
})

const marked = ({ state }: Simulation) =>
  Object.values(state.objects).filter(({ metadata }) => metadata.annotations?.[publishedAnnotation])
const noted = async (simulation: Simulation) => (await runState(simulation)).notes.map(({ key }) => key)

test('denied patches of Services stop a run before the commit, and neither the commit nor its rollback', async () => {
  const simulation = base.simulation.fork()
  simulation.state.denies = 'Services'
  expect(await arrive(simulation, base, 'forward')).toContain('service-interrupted:kube-system/kube-dns')
  delete simulation.state.denies
  expect(await arrive(simulation, base, 'forward', 'commit')).toBe('arrived')
  simulation.state.denies = 'Services'
  expect(await arrive(simulation, base, 'forward')).toBe('arrived')
  expect(await noted(simulation)).toContainEqual(expect.stringMatching(/^Services not kept: ./))
  expect(await arrive(simulation, base, 'back')).toBe('arrived')
})

test('a mark that could not be removed is left to do, and a later rollback removes it', async () => {
  const simulation = base.simulation.fork()
  simulation.onInstant = () => {
    if (marked(simulation).length > 0) simulation.state.denies = 'Services'
  }
  expect(await arrive(simulation, base, 'forward')).toBe('arrived')
  expect(marked(simulation)).not.toEqual([])
  expect(await noted(simulation)).toContainEqual(expect.stringMatching(/^to do Services not released: ./))
  simulation.onInstant = () => undefined
  delete simulation.state.denies
  expect(await arrive(simulation, base, 'back')).toBe('arrived')
  expect(marked(simulation)).toEqual([])
})
