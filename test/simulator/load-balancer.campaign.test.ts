import { expect, test } from 'vitest'
import { isBlocking } from '../../src/engine/model.ts'
import { addressPool, advertisement, balanced } from '../support/metallb-objects.ts'
import { planNow, prepare } from './base.ts'
import { inPlace } from './campaign.ts'
import { configKey } from './cluster/cilium.ts'
import { reconcile } from './cluster/evolve.ts'
import { installMetalLb } from './cluster/load-balancer.ts'
import { differences, endStateOf } from './end-state.ts'
import { emptyDisk } from './operator/disk.ts'
import { play, unaltered } from './play.ts'
import type { Simulation } from './simulation.ts'

const move = await prepare({ ...inPlace, servers: 1, agents: 0, hostPort: false })
const start = move.simulation.fork()

async function planFor(simulation: Simulation, more: object, runId: string) {
  const values = { kubeProxyReplacement: true, envoy: { enabled: false }, hubble: { enabled: false }, ...more }
  const wanted = { file: 'values.yaml', values, lines: {}, release: {} }
  const accept = [...move.run.inventory.accept, 'addresses-need-api']
  const inventory = { ...move.run.inventory, accept, cilium: { ...move.run.inventory.cilium, wanted } }
  simulation.disk = emptyDisk()
  const planned = await planNow(simulation, inventory, 'your-cilium', {})
  expect(planned.plan.findings.filter(isBlocking)).toEqual([])
  return { ...move, simulation, run: { ...move.run, ...planned, inventory, runId } }
}

const announcing = { l2announcements: { enabled: true } }
const first = await planFor(start, {}, 'without-proxy')
expect(await play(start, first, 'forward', 'stop', unaltered)).toBe('finished')
const network = Object.values(start.state.nodes)[0]?.address.replace(/\d+$/, '')
const spec = { ports: [] }
installMetalLb(start.state, [
  addressPool('lan', `${network}240/29`),
  addressPool('reserved', `${network}200/29`, { autoAssign: false }),
  advertisement('all'),
  balanced('default/one', `${network}245`, { spec }),
  balanced('default/two', `${network}203`, {
    spec,
    labels: { app: 'two' },
    annotations: { 'metallb.io/address-pool': 'reserved' },
  }),
])
reconcile(start.state)
await start.idle(60_000)
start.state.announced = start.state.announced?.slice(-1) ?? []
const base = await planFor(start, announcing, 'addresses')

const announcers = ({ state }: Simulation) => state.announced?.map(({ by }) => by)
const addresses = ({ state }: Simulation) =>
  ['one', 'two'].map((name) => state.objects[`Service default/${name}`]?.status)
const longestSilenceMs = ({ state: { announced = [], nowMs } }: Simulation) =>
  Math.max(
    ...announced.map(({ by, sinceMs }, at) => (by === 'nobody' ? (announced[at + 1]?.sinceMs ?? nowMs) - sinceMs : 0)),
  )

test('the addresses stay and are never announced twice, there and back', async () => {
  const simulation = start.fork()
  const origin = endStateOf(simulation.state)
  expect(await play(simulation, base, 'forward', 'stop', unaltered)).toBe('finished')
  expect(addresses(simulation)).toEqual(addresses(start))
  expect(Object.keys(simulation.state.objects).filter((key) => key.startsWith('Pod metallb'))).toEqual([])
  expect((await planNow(simulation, base.run.inventory, 'your-cilium', {})).plan.steps).toEqual([])
  expect(await play(simulation, base, 'back', 'stop', unaltered)).toBe('rolled-back')
  await simulation.idle(60_000)
  expect(announcers(simulation)).toEqual(['MetalLB', 'nobody', 'Cilium', 'nobody', 'MetalLB'])
  expect(longestSilenceMs(simulation)).toBeLessThan(3_000)
  expect(differences(origin, endStateOf(simulation.state))).toEqual([])
})

const go = (simulation: Simulation, way: 'forward' | 'back', until: string) =>
  play(simulation, base, way, 'stop', unaltered, until)

const objectsButLock = ({ state }: Simulation) => ({ ...state.objects, 'Lease kube-system/cni-migrate': null })

/** Cilium has the values, and nothing has moved. */
const ready = start.fork()
await go(ready, 'forward', 'addresses-ready')
const moved = ready.fork()
await go(moved, 'forward', 'address-pools')

test.each([
  ['forward', ready, 'address-pools'],
  ['back', moved, 'addresses-ready'],
] as const)('killed anywhere on the way %s and continued, it ends in the same state', async (way, from, until) => {
  const whole = from.fork()
  const end = await go(whole, way, until)
  await whole.idle(10_000)
  const parts = 10
  for (let part = 1; part < parts; part++) {
    const simulation = from.fork()
    const at = from.instants + Math.round(((whole.instants - from.instants) * part) / parts)
    simulation.faults = [{ at, kind: 'kill', chance: 0 }]
    expect(await go(simulation, way, until)).toBe('killed')
    await simulation.idle(60_000)
    expect(await go(simulation, way, until)).toEqual(end)
    await simulation.idle(10_000)
    expect(objectsButLock(simulation), `part ${part}`).toEqual(objectsButLock(whole))
    expect(announcers(simulation)).toEqual(announcers(whole))
  }
})

test('if Cilium does not announce, MetalLB does again, and the run stops', async () => {
  const simulation = ready.fork()
  simulation.state.objects[configKey].data['enable-l2-announcements'] = 'false'
  const { error } = await go(simulation, 'forward', 'address-pools')
  expect(error).toMatch(/no node announces default\/one, default\/two. The announcements were given back to MetalLB/)
  await simulation.idle(5_000)
  expect(announcers(simulation)).toEqual(['MetalLB', 'nobody', 'MetalLB'])
})

test('without MetalLB, a rollback leaves the addresses with Cilium', async () => {
  const simulation = moved.fork()
  delete simulation.state.objects['Deployment metallb-system/controller']
  const { error } = await go(simulation, 'back', 'addresses-ready')
  expect(error).toMatch(/metallb-system\/controller no longer exists/)
  expect([announcers(simulation)?.at(-1), addresses(simulation)]).toEqual(['Cilium', addresses(start)])
})
