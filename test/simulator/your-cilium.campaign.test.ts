import { expect, test } from 'vitest'
import { parse } from 'yaml'
import { isBlocking } from '../../src/engine/model.ts'
import { planNow, prepare } from './base.ts'
import { inPlace } from './campaign.ts'
import { savedTables } from './cluster/netfilter.ts'
import { differences, endStateOf } from './end-state.ts'
import { keepPodsStarting, killAt, settle } from './in-place.ts'
import { play, unaltered } from './play.ts'
import { podsUndisturbed, timesApartMs } from './promises/pods-undisturbed.ts'
import type { Simulation } from './simulation.ts'

const values = {
  kubeProxyReplacement: true,
  bpf: { masquerade: true },
  routingMode: 'native',
  autoDirectNodeRoutes: true,
  envoy: { enabled: false },
}
/** Those with a restart of their own. `masquerading` shares that of `settings`. */
const stages = ['services', 'settings', 'host-routing', 'native-routing', 'tunnel-off']

const move = await prepare({ ...inPlace, servers: 1 })
const wanted = { file: 'values.yaml', values, lines: {}, release: {} }
const inventory = { ...move.run.inventory, cilium: { ...move.run.inventory.cilium, wanted } }
const planned = await planNow(move.simulation, inventory, 'your-cilium', {})
const base = { ...move, run: { ...move.run, ...planned, inventory } }
const origin = endStateOf(base.simulation.state)

async function go(simulation: Simulation, way: 'forward' | 'back', stepId?: string): Promise<string> {
  const end = await play(simulation, base, way, 'stop', unaltered, stepId)
  if (typeof end === 'string') return end
  return end.error.includes(`checkpoint ${stepId}, as asked`) ? 'stopped' : end.error
}
const installed = ({ state }: Simulation) => parse(state.cilium.release?.values ?? '')
const rules = ({ state }: Simulation) => Object.values(state.nodes).map(({ tables }) => savedTables(tables))

const moved = base.simulation.fork()
const end = await go(moved, 'forward', 'move')

test("one run ends with the person's values, no stage cuts pods off, and a rollback leads back to flannel", async () => {
  expect([planned.plan.findings.filter(isBlocking), end]).toEqual([[], 'stopped'])
  const simulation = moved.fork()
  const sinceMs = simulation.state.nowMs
  expect(await go(simulation, 'forward')).toBe('finished')
  expect(installed(simulation)).toEqual({
    ...values,
    policyCIDRMatchMode: ['nodes'],
    k8sServiceHost: '127.0.0.1',
    k8sServicePort: 6444,
    defaultLBServiceIPAM: 'none',
    socketLB: { hostNamespaceOnly: true },
    ipam: { mode: 'kubernetes' },
    ipv4NativeRoutingCIDR: '10.42.0.0/16',
  })
  expect(rules(simulation).join()).not.toMatch(/KUBE-SERVICES|CNI-/)
  expect((await planNow(simulation, inventory, 'your-cilium', {})).plan.steps).toEqual([])

  await go(simulation, 'back', 'move')
  expect(installed(simulation)).toEqual(installed(moved))
  const seen = simulation.trace.filter((entry) => entry.kind === 'seen').filter(({ atMs }) => atMs >= sinceMs)
  expect(timesApartMs(seen, simulation.state.nowMs)).toEqual([])
  expect(await go(simulation, 'back')).toBe('rolled-back')
  await settle(simulation)
  expect(differences(origin, endStateOf(simulation.state))).toEqual([])
  expect(podsUndisturbed.broken({ base, trace: simulation.trace, simulation })).toEqual([])
})

test('killed in each stage and in its rollback it goes on, also with pods that started without portmap', async () => {
  const simulation = moved.fork()
  const killedAt = async (way: 'forward' | 'back', point: string, to?: string) => {
    killAt(simulation, point)
    expect(await go(simulation, way, to), point).toBe('killed')
  }
  const steps = ['values', 'operator', 'agents-1', 'agents-2']
  for (const [at, stage] of stages.entries())
    await killedAt('forward', `task.afterApply:${stage}-${steps[at % steps.length]}`)
  // The stages before the last one skip this step.
  await killedAt('forward', `task.afterApply:${stages.at(-1)}-strategy`)
  keepPodsStarting(simulation)
  expect(await go(simulation, 'forward')).toBe('finished')
  for (const [at, stage] of stages.toReversed().entries())
    await killedAt('back', `task.afterUndo:${stage}-${at % 2 === 0 ? 'values' : 'agents-back'}`, 'move')
  expect(await go(simulation, 'back')).toBe('rolled-back')
  await settle(simulation)
  expect(endStateOf(simulation.state).reach).toEqual(expect.arrayContaining(origin.reach ?? []))
  expect(podsUndisturbed.broken({ base, trace: simulation.trace, simulation })).toEqual([])
})
