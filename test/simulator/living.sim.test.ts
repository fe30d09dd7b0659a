/** Nodes come and go during a move in place. LIVING_SEEDS=1000 plays more stories. */
import { expect, test } from 'vitest'
import { isBlocking } from '../../src/engine/model.ts'
import { inventoryOf, planNow } from './base.ts'
import { inPlace } from './campaign.ts'
import { end, reconcile, start } from './cluster/evolve.ts'
import { hostMark } from './cluster/handover.ts'
import { makeCluster } from './cluster/make.ts'
import { chainOf, tableOf } from './cluster/netfilter.ts'
import { endStateOf } from './end-state.ts'
import { settle } from './in-place.ts'
import { arrive, runState } from './play.ts'
import { podsUndisturbed } from './promises/pods-undisturbed.ts'
import { between, oneOf } from './random.ts'
import { Simulation } from './simulation.ts'
import { takeOver } from './take-over.ts'

const runId = '20260101-200000-abcd'
const small = { ...inPlace, servers: 1, agents: 1 }
const large = { ...small, agents: 2 }

/** a2 is taken out of the cluster. @returns what brings it back, as a new machine with its pods */
function remove({ state }: Simulation): () => void {
  const fresh = makeCluster(large, 1)
  const pods = fresh.pods.filter(({ node }) => node === 'a2')
  delete state.nodes.a2
  for (const part of [state.cilium.agents, state.cilium.enforcing, state.cilium.ranges]) delete part.a2
  for (const { namespace, name } of pods) delete state.cilium.endpoints[`${namespace}/${name}`]
  state.pods = state.pods.filter(({ node }) => node !== 'a2')
  for (const node of Object.values(state.nodes)) node.kubeRouter.dirty = true
  reconcile(state)
  return () => {
    const node = fresh.nodes.a2
    state.nodes.a2 = { ...node, unit: { ...node.unit, phase: 'inactive' } }
    state.pods.push(...pods)
    start(state, state.nodes.a2)
    reconcile(state)
  }
}

async function moveTo(stepId: string, shape: typeof small) {
  const simulation = new Simulation(makeCluster(large, 1))
  const join = shape === small ? remove(simulation) : () => {}
  const inventory = inventoryOf(shape)
  const run = { ...(await planNow(simulation, inventory, 'k3s-flannel-to-cilium-in-place', {})), inventory, runId }
  const first = { scenario: shape, simulation, run }
  simulation.watch()
  expect(await arrive(simulation, first, 'forward', stepId)).toBe('arrived')
  return { simulation, first, join }
}

const ofPods = ({ state }: Simulation) =>
  Object.values(state.nodes).flatMap(({ sandboxes }) => sandboxes.map(({ id, ip, ready }) => [id, ip, ready]))
const traces = ({ state }: Simulation) =>
  Object.entries(endStateOf(state))
    .flatMap(([part, lines]) => (/ (files|rules|routes)$/.test(part) ? lines : []))
    .filter((line) => /cni-migrate|proto 197/.test(line) && !line.includes('config.yaml.d'))

async function expectEnds(simulation: Simulation, go, story = '') {
  const pods = ofPods(simulation)
  for (const [way, network] of [
    ['forward', 'cilium'],
    ['back', 'flannel'],
  ]) {
    const one = simulation.fork()
    const when = `${story}\nat last ${way}`
    expect(await go(one, way), when).toBe('arrived')
    await settle(one)
    const { pods: lines, reach } = endStateOf(one.state)
    expect(
      lines.filter((line) => !line.includes(` ${network} `) && !line.includes(' host ')),
      when,
    ).toEqual([])
    expect(
      reach.filter((line) => line.includes('-> shop/web') && !line.endsWith(': ok')),
      when,
    ).toEqual([])
    // A new node's pods are apart until it is brought along, and a replaced one has others.
    const broken = podsUndisturbed.broken({ trace: one.trace, simulation: one })
    expect(
      broken.filter((line) => !line.includes('did not reach') && !/-a2|db-1/.test(line)),
      when,
    ).toEqual([])
    expect([ofPods(one), traces(one)], when).toEqual([pods, []])
  }
}

test.each([
  'adopt',
  'trial',
  'commit',
])('one that joins after %s is named at once, and brought along', async (stepId) => {
  const { simulation, first, join } = await moveTo(stepId, small)
  join()
  await simulation.idle(20_000)
  const beganMs = simulation.state.nowMs
  expect(await arrive(simulation, first, 'forward')).toMatch(/^a2 \(192.168.77.13\) has joined/)
  expect(simulation.state.nowMs - beganMs).toBeLessThan(30_000)
  const { go, planned } = await takeOver(simulation, first, inventoryOf(large))
  expect([planned.move.newNodes, planned.plan.findings.filter(isBlocking)]).toEqual([['a2'], []])
  await expectEnds(simulation, go)
})

test.each(['adopt', 'trial', 'commit-servers'])('one that is deleted after %s stops neither way', async (stepId) => {
  const { simulation, first } = await moveTo(stepId, large)
  remove(simulation)
  await expectEnds(simulation, (await takeOver(simulation, first, inventoryOf(small))).go)
})

test('one that is replaced under its name stops neither way', async () => {
  const { simulation, first } = await moveTo('trial', large)
  remove(simulation)()
  await simulation.idle(20_000)
  expect(await arrive(simulation.fork(), first, 'back')).toBe('arrived')
  expect(await arrive(simulation, first, 'forward')).toMatch('a2 is new or was replaced: it has no keeper')
  await expectEnds(simulation, (await takeOver(simulation, first)).go)
})

const seeds = Array.from({ length: Number(process.env.LIVING_SEEDS ?? 30) }, (_, at) => at + 1)

test.each(seeds)('story %d: kills, lost folders, nodes, restarts and reloads, in both directions', async (seed) => {
  const random = { random: seed * 7_919 }
  const { simulation, first } = await moveTo('origin-kept', oneOf(random, [small, large]))
  const { state } = simulation
  const ids = first.run.plan.steps.map(({ stepId }) => stepId)
  const places = ids.slice(ids.indexOf('decision'), ids.indexOf('origin-gone'))
  let go = (one: Simulation, way, stepId?: string) => arrive(one, first, way, stepId)
  const startOver = async () => {
    go = (await takeOver(simulation, first, inventoryOf(state.nodes.a2 ? large : small))).go
  }
  const events = {
    'the folder is lost': startOver,
    async 'a node joins, or is replaced'() {
      if (!state.nodes.s1.runs.flannel) return
      remove(simulation)()
      await simulation.idle(20_000)
      await startOver()
    },
    async 'a node is deleted'() {
      remove(simulation)
      await startOver()
    },
    'K3s restarts'() {
      const node = state.nodes[oneOf(random, ['s1', 'a1'])]
      end(node, 'auto-restart')
    },
    'an agent is killed': () => Object.assign(state.cilium.agents.a1 ?? {}, { ready: false }),
    'a firewall reloads'() {
      const chain = chainOf(tableOf(state.nodes.a1, 'mangle'), 'POSTROUTING')
      chain.rules = chain.rules.filter((rule) => rule !== hostMark)
    },
  }
  const story: string[] = []
  for (let round = 0; round < 4; round++) {
    const { checkpoints, direction, rollbackTo } = await runState(simulation)
    const chosen = places[between(random, 0, places.length - 1)]
    const [way, stepId] =
      direction === 'rollback' ? ['back', rollbackTo] : [checkpoints.includes(chosen) ? 'back' : 'forward', chosen]
    const killAt = simulation.instants + between(random, 1, 1_500)
    simulation.onInstant = (process) => simulation.instants === killAt && process.die()
    const ended = await go(simulation, way, stepId)
    simulation.onInstant = () => undefined
    const event = oneOf(random, Object.keys(events))
    story.push(`${way} to ${stepId}: ${ended}; ${event}`)
    expect(ended, story.join('\n')).toMatch(/^(arrived|killed)$/)
    await simulation.idle(40_000)
    await events[event]()
    reconcile(state)
    await simulation.idle(40_000)
  }
  await startOver()
  await expectEnds(simulation, go, story.join('\n'))
})
