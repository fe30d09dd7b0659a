/** The commit and its rollback, with enough agents for waves of several. */
import { expect, test } from 'vitest'
import type { EngineEvent } from '../../src/engine/events.ts'
import { type Base, planNow, prepare } from './base.ts'
import { inPlace } from './campaign.ts'
import { end, powerOff, reconcile, start } from './cluster/evolve.ts'
import { pod } from './cluster/make.ts'
import type { NodeState } from './cluster/state.ts'
import { differences, endStateOf } from './end-state.ts'
import { settle } from './in-place.ts'
import { emptyDisk } from './operator/disk.ts'
import type { OperatorProcess } from './operator/process.ts'
import { type Alter, arrive } from './play.ts'
import { brokenPromises } from './promises/all.ts'
import { guardsKept } from './promises/guards-kept.ts'
import { carriersOf } from './sick/new-pods.ts'
import { sicken } from './sick/sicknesses.ts'
import type { Simulation } from './simulation.ts'

const base = await prepare({ ...inPlace, servers: 1, agents: 4, hostPort: false })
const origin = endStateOf(base.simulation.state)

async function reached(from: Simulation, stepId: string): Promise<Simulation> {
  const simulation = from.fork()
  expect(await arrive(simulation, base, 'forward', stepId)).toBe('arrived')
  return simulation
}
const beforeAgents = await reached(base.simulation, 'commit-servers')
const beforeCilium = await reached(beforeAgents, 'flannel-rules')

interface Going {
  run?: Partial<Base['run']>
  alter?: Alter
  onEvent?(event: EngineEvent): void
  onInstant?(process: OperatorProcess, point?: string): void
}

/** How it ended, and which nodes were seen without K3s or without Cilium's agent together, as `a1 | a2 a3`. */
async function go(simulation: Simulation, way: 'forward' | 'back', stepId?: string, going: Going = {}) {
  const { state } = simulation
  const seen = { k3s: [[]] as string[][], cilium: [[]] as string[][] }
  const see = (waves: string[][], isDown: (node: NodeState) => boolean) => {
    const [down, last = []] = [Object.values(state.nodes).filter(isDown), waves.at(-1)]
    if (down.length === 0 && last.length > 0) waves.push([])
    last.push(...down.map(({ name }) => name).filter((name) => !last.includes(name)))
  }
  simulation.onInstant = (process, point) => {
    see(seen.k3s, ({ unit }) => unit.phase !== 'active')
    see(seen.cilium, ({ name }) => !state.cilium.agents[name]?.ready)
    going.onInstant?.(process, point)
  }
  const alter: Alter = (context) => ({
    ...(going.alter?.(context, simulation) ?? context),
    emit: (event) => going.onEvent?.(event),
  })
  const ended = await arrive(simulation, { ...base, run: { ...base.run, ...going.run } }, way, stepId, alter)
  const text = (waves: string[][]) =>
    waves.flatMap((wave) => (wave.length > 0 ? wave.toSorted().join(' ') : [])).join(' | ')
  return { ended, k3s: text(seen.k3s), cilium: text(seen.cilium) }
}

const node = ({ state }: Simulation, name: string) => state.nodes[name] as NodeState
const limited = (maxWaveSize: number) => ({ run: { inventory: { ...base.run.inventory, maxWaveSize } } })
const broken = (simulation: Simulation) => brokenPromises({ base, trace: simulation.trace, simulation })

const guardedNodes = ({ state }: Simulation) =>
  Object.values(state.nodes).flatMap(({ name, guard }) => (guard ? name : []))

async function expectFlannel(simulation: Simulation): Promise<void> {
  expect((await go(simulation, 'back')).ended).toBe('arrived')
  await settle(simulation)
  expect([differences(origin, endStateOf(simulation.state)), broken(simulation)]).toEqual([[], []])
}

/** A Service with a pod on each of these nodes. */
function deploy({ state }: Simulation, nodes: readonly string[]): void {
  const app = `on-${nodes.join('-')}`
  const spec = {
    type: 'ClusterIP',
    clusterIP: `10.43.8.${state.pods.length}`,
    selector: { app },
    ports: [{ protocol: 'TCP', port: 80 }],
  }
  state.objects[`Service shop/${app}`] = {
    apiVersion: 'v1',
    kind: 'Service',
    metadata: { name: app, namespace: 'shop' },
    spec,
  }
  state.pods.push(...nodes.map((name) => pod('shop', `${app}-${name}`, name, { app })))
  reconcile(state)
}

/** Every probe of a pair fails, once `isBroken` holds. */
const losingPairs =
  (isBroken: () => boolean): Alter =>
  (context) => ({
    ...context,
    world: {
      ...context.world,
      async compare(families) {
        const { before, now } = await context.world.compare(families)
        const lost = now.reachability?.map((pair) => ({ ...pair, outcome: 'timeout' as const })) ?? null
        return { before, now: isBroken() ? { ...now, reachability: lost } : now }
      },
    },
  })

test('agents restart in the waves of the plan, and servers alone, the lifeboat last (P4). So they do in the rollback', async () => {
  const three = await prepare({ ...inPlace, agents: 3, hostPort: false })
  const { simulation, run } = three
  const wavesOf = (id: string) => run.plan.steps.find(({ stepId }) => stepId === id)?.waves
  expect([wavesOf('commit-servers'), wavesOf('commit-agents')]).toEqual([
    [1, 1, 1],
    [1, 2],
  ])
  expect(await arrive(simulation, three, 'forward', 'commit-flags')).toBe('arrived')
  const both = { ended: 'arrived', cilium: 'a1 | a2 a3 | s1 | s2 | s3' }
  expect(await go(simulation, 'forward', 'cilium-alone', { run })).toEqual({
    ...both,
    k3s: 's1 | s2 | s3 | a1 | a2 a3',
  })
  expect(await go(simulation, 'back', 'commit', { run })).toEqual({ ...both, k3s: 's2 | s1 | s3 | a1 | a2 a3' })
  expect(brokenPromises({ base: three, trace: simulation.trace, simulation })).toEqual([])
})

test('the hosts of a Service never restart together, also of one that is deployed during an earlier wave', async () => {
  const simulation = beforeAgents.fork()
  const onEvent = (event: EngineEvent) => {
    if (event.kind !== 'wave-started' || !event.targets.includes('a1')) return
    deploy(simulation, ['a2', 'a3'])
    deploy(simulation, ['a3', 'a4'])
  }
  const apart = 'a1 | a2 a4 | a3'
  const both = { ended: 'arrived', cilium: `${apart} | s1` }
  expect(await go(simulation, 'forward', 'cilium-alone', { onEvent })).toEqual({ ...both, k3s: apart })
  expect(await go(simulation, 'back', 'commit')).toEqual({ ...both, k3s: `s1 | ${apart}` })
})

test('a stage splits a numbered wave that has all hosts of a Service. kube-proxy goes, and comes back, in waves', async () => {
  const simulation = beforeCilium.fork()
  expect((await go(simulation, 'forward')).ended).toBe('arrived')
  simulation.disk = emptyDisk()
  const run = { ...(await planNow(simulation, base.run.inventory, 'kube-proxy-replacement', {})), runId: 'stage' }
  expect(run.plan.steps.find(({ stepId }) => stepId === 'services-agents-2')).toMatchObject({
    targets: ['a2', 'a3'],
    waves: [2],
  })
  deploy(simulation, ['a2', 'a3'])
  expect(await go(simulation, 'forward', undefined, { run })).toEqual({
    ended: 'arrived',
    cilium: 'a1 | a2 | a3 | a4 | s1',
    k3s: 's1 | a1 | a2 a4 | a3',
  })
  expect(await go(simulation, 'back', undefined, { run })).toEqual({
    ended: 'arrived',
    cilium: 'a1 | a2 a4 | a3 | s1',
    k3s: 's1 | a1 | a2 a4 | a3',
  })
})

test('a node that does not come back stops the run at its wave. A resume begins with it, and so does a rollback', async () => {
  const simulation = beforeAgents.fork()
  const onInstant = () => {
    const a2 = node(simulation, 'a2')
    if (a2.unit.phase === 'starting') end(a2, 'failed')
  }
  const { ended, k3s } = await go(simulation, 'forward', undefined, { onInstant })
  expect(k3s).toBe('a1 | a2 a3')
  expect(ended).toMatch(/^Restart K3s on the agents, in waves did not finish on a2: [^\n]*k3s-agent is failed[^\n]*$/)
  const back = simulation.fork()
  expect(await go(simulation, 'forward', 'commit-agents')).toMatchObject({ ended: 'arrived', k3s: 'a2 | a4' })
  const waves: string[] = []
  const onEvent = (event: EngineEvent) => event.kind === 'wave-started' && waves.push(event.targets.join(' '))
  expect((await go(back, 'back', 'commit', { onEvent })).ended).toBe('arrived')
  expect(waves.slice(0, 2)).toEqual(['s1', 'a2'])
  await expectFlannel(back)
})

test('an unhealthy node elsewhere keeps the next wave from beginning, until it is repaired', async () => {
  const simulation = beforeAgents.fork()
  end(node(simulation, 'a4'), 'failed')
  await simulation.idle(60_000)
  const { ended, k3s } = await go(simulation, 'forward')
  expect([ended, k3s]).toEqual([expect.stringMatching(/0 of 4 nodes are done.*a4 sent its last heartbeat/s), 'a4'])
  start(simulation.state, node(simulation, 'a4'))
  reconcile(simulation.state)
  expect((await go(simulation, 'forward', 'commit-agents')).ended).toBe('arrived')
})

test('lost pairs keep the next wave from beginning, also in a resume. They do not stop a rollback', async () => {
  const simulation = beforeAgents.fork()
  const alter = losingPairs(() => node(simulation, 'a3').runs?.flannel === false)
  const ended = expect.stringMatching(
    /3 of 4 nodes are done, and the others are untouched.*worked before and do not work now/s,
  )
  expect(await go(simulation, 'forward', undefined, { alter })).toMatchObject({ ended, k3s: 'a1 | a2 a3' })
  expect(await go(simulation, 'forward', undefined, { alter })).toMatchObject({ ended, k3s: '' })
  expect((await go(simulation, 'back', 'commit', { alter: losingPairs(() => true) })).ended).toBe('arrived')
})

test("lost pairs between waves of Cilium's agents let no guard fire, and a resume restarts only the rest", async () => {
  const simulation = beforeCilium.fork()
  const alter = losingPairs(() => simulation.state.cilium.agents.a3?.stage !== 'trial')
  const ended = expect.stringContaining('3 of 5 nodes are done')
  expect(await go(simulation, 'forward', undefined, { alter })).toMatchObject({ ended, cilium: 'a1 | a2 a3' })
  await simulation.idle(300_000)
  expect(Object.values(simulation.state.nodes).filter(({ guard }) => guard !== null)).toEqual([])
  expect(await go(simulation, 'forward')).toMatchObject({ ended: 'arrived', cilium: 'a4 | s1' })
})

test.each([
  { of: 'K3s', from: beforeAgents, isMiddle: (one: Simulation) => node(one, 'a2').unit.phase !== 'active', due: [] },
  {
    of: "Cilium's agents",
    from: beforeCilium,
    isMiddle: ({ state }: Simulation) => !state.cilium.agents.a2,
    due: ['a2', 'a3'],
  },
  {
    of: 'the last agent, while helm works',
    from: beforeCilium,
    isMiddle: ({ state }: Simulation) => 'helm' in state.pending && !state.cilium.agents.s1?.ready,
    due: ['s1'],
  },
])('killed in the middle of a wave of $of, it resumes and rolls back', async ({ from, isMiddle, due }) => {
  const simulation = from.fork()
  const onInstant = (process: OperatorProcess) => isMiddle(simulation) && process.die()
  expect((await go(simulation, 'forward', undefined, { onInstant })).ended).toBe('killed')
  await simulation.idle(180_000)
  expect(guardedNodes(simulation)).toEqual(due)
  expect(Object.values(simulation.state.nodes).filter(({ agentHeld }) => agentHeld)).toEqual([])
  const resumed = simulation.fork()
  expect((await go(resumed, 'forward')).ended).toBe('arrived')
  expect(resumed.state.cilium.release?.values).not.toMatch(/cni-migrate|updateStrategy/)
  expect(broken(resumed)).toEqual([])
  await expectFlannel(simulation)
})

test('an agent that cuts its node off after a kill and a reboot is stopped, and no other', async () => {
  const simulation = beforeCilium.fork()
  const { state } = simulation
  const onInstant = (process: OperatorProcess) => !state.cilium.agents.a2 && process.die()
  expect((await go(simulation, 'forward', undefined, { onInstant })).ended).toBe('killed')
  node(simulation, 'a2').agentCuts = true
  powerOff(state, node(simulation, 'a2'), 300_000)
  powerOff(state, node(simulation, 'a3'), 30_000)
  await simulation.idle(900_000)
  expect(Object.values(state.nodes).flatMap(({ name, agentHeld }) => (agentHeld ? name : []))).toEqual(['a2'])
  expect([node(simulation, 'a2').cutOffs.length, state.cilium.agents.a3?.ready]).toEqual([1, true])
  expect(guardsKept.broken({ simulation })).toEqual([])
})

test('no guard is armed while helm gives the final values. It restores the strategy while the last agent starts', async () => {
  const simulation = beforeCilium.fork()
  const whileHelmWorks: string[][] = []
  const onInstant = () => 'helm' in simulation.state.pending && whileHelmWorks.push(guardedNodes(simulation))
  const { ended, cilium } = await go(simulation, 'forward', undefined, { onInstant })
  expect([ended, cilium]).toEqual(['arrived', 'a1 | a2 a3 | a4 | s1'])
  expect([...new Set(whileHelmWorks.map(String))]).toEqual(['', 's1'])
})

test.each([
  { name: 'gets its network', ageMs: 30_000, startsAfterMs: 12_000, waitsMs: [12_000, 15_000] },
  { name: 'never starts', ageMs: 30_000, startsAfterMs: Number.POSITIVE_INFINITY, waitsMs: [20_000, 35_000] },
  { name: 'has only just come', ageMs: 0, startsAfterMs: Number.POSITIVE_INFINITY, waitsMs: [0, 11_000] },
  { name: 'was stuck before', ageMs: 600_000, startsAfterMs: Number.POSITIVE_INFINITY, waitsMs: [0, 11_000] },
])('the next wave does not make a pod wait for a second restart: one that $name', async (given) => {
  const simulation = beforeCilium.fork()
  const { state } = simulation
  let [backMs, nextMs] = [0, 0]
  const onInstant = () => {
    if (state.cilium.agents.a1?.ready && state.cilium.agents.a1.stage !== 'trial') backMs ||= state.nowMs
    if (guardedNodes(simulation).includes('a2')) nextMs ||= state.nowMs
  }
  const alter: Alter = (context) => ({
    ...context,
    world: {
      ...context.world,
      async look(families, names) {
        const facts = await context.world.look(families, names)
        if (backMs === 0 || state.nowMs - backMs > given.startsAfterMs) return facts
        const web = facts.kube.pods.find(({ name }) => name === 'web-a1')
        const waiting = { ...web, name: 'new', uid: 'new', ip: null, phase: 'Pending', startedMs: backMs - given.ageMs }
        return { ...facts, kube: { ...facts.kube, pods: [...facts.kube.pods, waiting] } }
      },
    },
  })
  expect((await go(simulation, 'forward', 'cilium-alone', { alter, onInstant })).ended).toBe('arrived')
  expect(nextMs - backMs).toBeGreaterThanOrEqual(given.waitsMs[0])
  expect(nextMs - backMs).toBeLessThan(given.waitsMs[1])
})

test('a rollback that waits for K3s on one node arms no guard until the pods use flannel', async () => {
  const simulation = beforeCilium.fork()
  expect((await go(simulation, 'forward')).ended).toBe('arrived')
  sicken(simulation.state, 'k3s-fails:a2')
  await simulation.idle(60_000)
  const guardedOnCilium = new Set<string>()
  const onInstant = () => {
    for (const name of guardedNodes(simulation))
      if (carriersOf(node(simulation, name)).includes('cilium')) guardedOnCilium.add(name)
  }
  const { ended } = await go(simulation, 'back', undefined, { onInstant })
  expect([ended, [...guardedOnCilium]]).toEqual([expect.stringContaining('K3s does not run on a2'), []])
})

test('a limit that is set after the plan holds for a resume, and for a rollback', async () => {
  const simulation = beforeAgents.fork()
  const both = { ended: 'arrived', cilium: 'a1 | a2 | a3 | a4 | s1' }
  expect(await go(simulation, 'forward', 'cilium-alone', limited(1))).toEqual({ ...both, k3s: 'a1 | a2 | a3 | a4' })
  expect(await go(simulation, 'back', 'commit', limited(1))).toEqual({ ...both, k3s: 's1 | a1 | a4 | a3 | a2' })
})

test('a run of 0.18.0 restarts one node at a time, as its plan said', async () => {
  const simulation = base.simulation.fork()
  const steps = base.run.plan.steps.map(({ waves: _, ...step }) => step)
  const run = { plan: { ...base.run.plan, steps, toolVersion: '0.18.0' } }
  const { ended, k3s } = await go(simulation, 'forward', 'commit-agents', { run })
  expect([ended, k3s]).toEqual(['arrived', 's1 | a1 | a2 | a3 | a4'])
})

test('the tasks of a wave share their reads of the API', async () => {
  const reads = { count: 0, now: 0, mostAtOnce: 0 }
  const alter: Alter = (context) => ({
    ...context,
    world: {
      ...context.world,
      async look(families, names) {
        const count = Number(families.join() === 'kube')
        reads.count += count
        reads.now += count
        reads.mostAtOnce = Math.max(reads.mostAtOnce, reads.now)
        return await context.world.look(families, names).finally(() => {
          reads.now -= count
        })
      },
    },
  })
  await go(beforeAgents.fork(), 'forward', 'commit-agents', { alter })
  expect(reads.count).toBeGreaterThan(0)
  expect(reads.mostAtOnce).toBe(1)
})
