import { expect, test } from 'vitest'
import { type Base, planNow } from './base.ts'
import { afterMove, scenarios } from './campaign.ts'
import { savedTables } from './cluster/netfilter.ts'
import { attempt, attemptFromOutside } from './cluster/reach.ts'
import { differences, endStateOf } from './end-state.ts'
import { expectKilledAnywhere } from './killed-anywhere.ts'
import { emptyDisk } from './operator/disk.ts'
import { play, unaltered } from './play.ts'
import type { Simulation } from './simulation.ts'

interface Planned {
  simulation: Simulation
  base: Base
}

/** A cluster that has moved to Cilium, with a plan to replace kube-proxy. */
async function ready(): Promise<Planned> {
  const { base, simulation } = await afterMove(scenarios[1])
  simulation.disk = emptyDisk()
  const run = await planNow(simulation, base.run.inventory, 'kube-proxy-replacement', {})
  expect(run.plan.findings.filter(({ level }) => level === 'blocks')).toEqual([])
  return { simulation, base: { ...base, simulation, run: { ...base.run, ...run, runId: 'replace' } } }
}

const proxyChains = ({ state }: Simulation) =>
  Object.values(state.nodes).filter(({ tables }) => /KUBE-(SERVICES|FORWARD)/.test(savedTables(tables)))

/** From every node itself and from outside. */
const served = ({ state }: Simulation) =>
  Object.values(state.nodes).every(
    (node) =>
      attempt(state, node, '-', '10.43.7.1', 80) === 'ok' && attemptFromOutside(state, node.address, 30080) === 'open',
  )

test('kube-proxy goes, its rules too, and every Service is served; a rollback brings both back', async () => {
  const { simulation, base } = await ready()
  const origin = endStateOf(simulation.state)
  expect([proxyChains(simulation).length, served(simulation)]).toEqual([4, true])
  expect(await play(simulation, base, 'forward', 'stop', unaltered)).toBe('finished')
  await simulation.idle(60_000)
  expect([proxyChains(simulation).length, served(simulation)]).toEqual([0, true])
  expect(Object.values(simulation.state.nodes).map(({ runs }) => runs?.proxy)).toEqual([false, false, false, false])
  // The move to Cilium is still complete: nothing would give Services back to a kube-proxy that is off.
  for (const runbook of ['kube-proxy-replacement', 'k3s-flannel-to-cilium'])
    expect((await planNow(simulation, base.run.inventory, runbook, {})).plan.steps).toEqual([])
  expect(await play(simulation, base, 'back', 'stop', unaltered)).toBe('rolled-back')
  await simulation.idle(60_000)
  expect(differences(origin, endStateOf(simulation.state))).toEqual([])
})

test('killed anywhere and resumed, it ends in the same state', async () => {
  const { simulation, base } = await ready()
  await expectKilledAnywhere(simulation, base)
})
