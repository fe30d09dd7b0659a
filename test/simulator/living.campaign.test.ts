/** Nodes come and go during a move in place. LIVING_SEEDS=1000 plays more scenarios. */
import { expect, test } from 'vitest'
import { isBlocking } from '../../src/engine/model.ts'
import { joinerKey } from '../../src/moves/in-place/joiner-taint.ts'
import { seedsOf, variants } from '../support/all-cases.ts'
import { type Base, inventoryOf, planNow } from './base.ts'
import { inPlace } from './campaign.ts'
import { end, reconcile } from './cluster/evolve.ts'
import { hostMark } from './cluster/handover.ts'
import { makeCluster, pod } from './cluster/make.ts'
import { chainOf, ensureRule, tableOf } from './cluster/netfilter.ts'
import { sandboxOf, stopSandbox } from './cluster/pods.ts'
import { kubeletLives } from './cluster/state.ts'
import { differences, endStateOf } from './end-state.ts'
import { settle } from './in-place.ts'
import { deeds, policyKey, rest } from './owner/deeds.ts'
import { Site } from './owner/site.ts'
import { arrive, runState } from './play.ts'
import { brokenPromises } from './promises/all.ts'
import { between, oneOf, type RandomState } from './random.ts'
import { carriersOf } from './sick/new-pods.ts'
import { Simulation } from './simulation.ts'
import { remove } from './spare-node.ts'
import { takeOver } from './take-over.ts'

const runId = '20260101-200000-abcd'
const small = { ...inPlace, servers: 1, agents: 1 }
const large = { ...small, agents: 2 }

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
  Object.values(state.nodes).flatMap(({ sandboxes }) =>
    sandboxes.flatMap(({ id, ip, ready }) => (ready ? [[id, ip]] : [])),
  )
const traces = ({ state }: Simulation) =>
  Object.entries(endStateOf(state))
    .flatMap(([part, lines]) => (/ (files|rules|routes)$/.test(part) ? lines : []))
    .filter((line) => /cni-migrate|proto 197/.test(line) && !line.includes('config.yaml.d'))

const marked = ({ state }: Simulation) =>
  Object.values(state.nodes).flatMap(({ name, labels, taints = [] }) =>
    joinerKey in labels || taints.some(({ key }) => key === joinerKey) ? name : [],
  )

async function expectEnds(simulation: Simulation, first: Base, go, scenario = '') {
  const pods = ofPods(simulation)
  for (const [way, network] of [
    ['forward', 'cilium'],
    ['back', 'flannel'],
  ]) {
    const one = simulation.fork()
    const when = `${scenario}\nat last ${way}`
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
    // One server has no quorum to keep (P4), and a node that joins comes after the lifeboat (P5).
    const broken = brokenPromises({ base: first, trace: one.trace, simulation: one })
    expect(
      broken.filter((line) => !/^P[45]:|did not reach|-a2|db-1/.test(line)),
      when,
    ).toEqual([])
    expect([ofPods(one), traces(one), marked(one)], when).toEqual([pods, [], []])
  }
}

test.each(['trial', ...variants('adopt', 'commit')])(
  'one that joins after %s is named at once, and brought along',
  async (stepId) => {
    const { simulation, first, join } = await moveTo(stepId, small)
    join()
    await simulation.idle(20_000)
    const beganMs = simulation.state.nowMs
    expect(await arrive(simulation, first, 'forward')).toMatch(/^a2 \(192.168.77.13\) has joined/)
    expect(simulation.state.nowMs - beganMs).toBeLessThan(30_000)
    const { go, planned } = await takeOver(simulation, first, inventoryOf(large))
    expect([planned.move.newNodes, planned.plan.findings.filter(isBlocking)]).toEqual([['a2'], []])
    await expectEnds(simulation, first, go)
  },
)

test('the firewall of one that joins is checked before it is brought along', async () => {
  const { simulation, first, join } = await moveTo('trial', small)
  join()
  ensureRule(
    tableOf(simulation.state.nodes.a2, 'filter'),
    'INPUT',
    '-s 11.0.0.0/8 -p udp -m udp --dport 8472 -j DROP',
    'last',
  )
  await simulation.idle(20_000)
  const { planned } = await takeOver(simulation, first, inventoryOf(large))
  expect(planned.plan.findings.find(isBlocking)?.detail).toContain(
    "8473/udp (Cilium's tunnel) would become reachable on a2",
  )
})

test('one that joins is not brought along unasked while policies from the trial need Cilium', async () => {
  const site = new Site(new Simulation(makeCluster(large, 1)), inventoryOf(small))
  const join = remove(site.simulation)
  const allowEgress = (name: string, app: string, cidr: string, except: string[] = []) => {
    site.state.objects[`NetworkPolicy shop/${name}`] = {
      apiVersion: 'networking.k8s.io/v1',
      kind: 'NetworkPolicy',
      metadata: { namespace: 'shop', name },
      spec: {
        podSelector: { matchLabels: { app } },
        policyTypes: ['Egress'],
        ingress: [],
        egress: [{ to: [{ ipBlock: { cidr, except } }], ports: [{ port: 6443 }] }],
      },
    }
  }
  allowEgress('older', 'nightly', '192.168.77.11/32')
  expect(await site.type('run --until trial')).toBeNull()
  allowEgress('newer', 'report', '0.0.0.0/0', ['10.42.0.0/16'])
  deeds['writes a CiliumNetworkPolicy'](site)
  join()
  await rest(site)
  site.inventory = inventoryOf(large)

  // A site keeps the run of a take-over that has refused, which the command line drops.
  const refused = site.fork()
  const { code, error } = await refused.exit('resume --until trial')
  expect([code, error]).toEqual([3, expect.stringContaining('"policy-opens:shop/newer"')])
  expect(error).toMatch('"cilium-policy-ends:shop/own"')
  expect(error).not.toMatch('shop/older')
  expect(differences(endStateOf(site.state), endStateOf(refused.state))).toEqual([])

  const asked = site.fork()
  expect(await asked.type('rollback --to before-switch')).toBeNull()
  // What kube-router now allows, a second switch would close.
  expect(await asked.type('resume --until trial')).toMatch('"policy-closes:shop/newer"')
  delete asked.state.objects['NetworkPolicy shop/newer']
  expect(await asked.type('resume --until trial')).toBeNull()

  for (const key of [policyKey, 'NetworkPolicy shop/newer']) delete site.state.objects[key]
  expect(await site.type('resume --until trial')).toBeNull()
})

test('the taint of one that joins in the trial goes with a switch back, and when it is brought along', async () => {
  const { simulation, first, join } = await moveTo('trial', small)
  join()
  const own = { key: 'gpu', effect: 'NoSchedule' }
  simulation.state.nodes.a2.taints = [own]
  await simulation.idle(20_000)
  expect(marked(simulation)).toEqual(['a2'])
  const back = simulation.fork()
  expect(await arrive(back, first, 'back', 'proved')).toBe('arrived')
  const { go } = await takeOver(simulation, first, inventoryOf(large))
  expect(await go(simulation, 'forward', 'trial')).toBe('arrived')
  for (const one of [back, simulation]) {
    await one.idle(20_000)
    expect([marked(one), one.state.nodes.a2.taints]).toEqual([[], [own]])
  }
})

test.each(['commit-servers', ...variants('adopt', 'trial')])(
  'one that is deleted after %s stops neither way',
  async (stepId) => {
    const { simulation, first } = await moveTo(stepId, large)
    remove(simulation)
    await expectEnds(simulation, first, (await takeOver(simulation, first, inventoryOf(small))).go)
  },
)

test('one that is replaced under its name stops neither way', async () => {
  const { simulation, first } = await moveTo('trial', large)
  remove(simulation)()
  await simulation.idle(20_000)
  expect(await arrive(simulation.fork(), first, 'back')).toBe('arrived')
  expect(await arrive(simulation, first, 'forward')).toMatch(
    "a2 is new or was replaced: it lacks migrate's service cni-migrate-handover",
  )
  await expectEnds(simulation, first, (await takeOver(simulation, first)).go)
})

test.each([['forward', 'commit-flags'], ['back', 'flannel-rules'], ...variants(['forward', 'cilium-beside'])])(
  'one that is deleted on the way %s from %s ends the waits, and is named',
  async (way, stepId) => {
    const { simulation, first } = await moveTo(stepId, large)
    let deletedMs = 0
    const from = simulation.instants
    simulation.onInstant = (_process, point = '') => {
      if (deletedMs > 0 || simulation.instants < from + 20 || !/^task\.(afterApply|beforeUndo)/.test(point)) return
      deletedMs = simulation.state.nowMs
      remove(simulation)
    }
    expect(await arrive(simulation, first, way)).toMatch(/the cluster no longer has a2/i)
    if (way === 'forward') expect(simulation.state.nowMs - deletedMs).toBeLessThan(30_000)
    // A rollback does not stop there.
    else expect(new Set(Object.values(simulation.state.nodes).flatMap(carriersOf))).toEqual(new Set(['flannel']))
  },
)

test('one that joins with flannel in the commit is named by a step that does not read the API', async () => {
  const { simulation, first, join } = await moveTo('services-kept', small)
  join()
  await simulation.idle(20_000)
  expect(await arrive(simulation, first, 'forward')).toMatch(/^a2 .* has joined/)
  expect((await runState(simulation)).checkpoints.at(-1)).toBe('services-kept')
})

test('one that is replaced before the switch gets no agent: that would take its routes', async () => {
  const { simulation, first } = await moveTo('canary-healthy', large)
  remove(simulation)()
  await simulation.idle(20_000)
  expect(await arrive(simulation, first, 'forward')).toBe(
    "a2 is new or was replaced: it lacks migrate's service cni-migrate-handover",
  )
  expect(simulation.state.cilium.agents.a2).toBeUndefined()
})

test('one that joins when the servers run without flannel needs nothing', async () => {
  const { simulation, first, join } = await moveTo('commit-servers', small)
  join()
  expect(await arrive(simulation, first, 'forward')).toBe('arrived')
  expect(endStateOf(simulation.state).pods).toContainEqual(expect.stringMatching(/web-a2.* cilium /))
  expect(marked(simulation)).toEqual([])
})

/** What may happen at any moment. Those that return true may stop a run. */
function lifeOf(simulation: Simulation, random: RandomState) {
  const { state } = simulation
  const someNode = () => state.nodes[oneOf(random, ['s1', 'a1'])]
  /** Starts a pod, and ends an earlier one that runs. */
  const replace = (prefix: string, labels: Record<string, string>) => {
    const old = state.pods.find(
      (one) => one.name.startsWith(prefix) && one.ready && kubeletLives(state.nodes[one.node]),
    )
    if (old) stopSandbox(state, state.nodes[old.node], sandboxOf(state.nodes[old.node], old))
    const fresh = pod('shop', `${prefix}${state.lastId++}`, someNode().name, labels)
    state.pods = [...state.pods.filter((one) => one !== old), fresh]
    return false
  }
  return {
    'a rollout': () => replace('web-rolled-', { app: 'web' }),
    'a Job': () => replace('job-', { app: 'db' }),
    'a node joins, or is replaced': () =>
      Boolean(simulation.wakeAfter(between(random, 5_000, 30_000), remove(simulation))),
    'a node is deleted': () => Boolean(remove(simulation)),
    'K3s restarts': () => !end(someNode(), 'auto-restart'),
    'an agent is killed': () => Boolean(Object.assign(state.cilium.agents[someNode().name] ?? {}, { ready: false })),
    'a firewall reloads'() {
      const chain = chainOf(tableOf(someNode(), 'mangle'), 'POSTROUTING')
      chain.rules = chain.rules.filter((rule) => rule !== hostMark)
      return true
    },
  }
}

const beginnings = [await moveTo('origin-kept', small), await moveTo('origin-kept', large)] as const
const seeds = seedsOf('LIVING', [3], 30)

test.each(seeds)('scenario %d: the cluster lives and the folder is lost, in both directions', async (seed) => {
  const random = { random: seed * 7_919 }
  const { simulation: begun, first } = oneOf(random, beginnings)
  const simulation = begun.fork()
  const { state } = simulation
  const ids = first.run.plan.steps.map(({ stepId }) => stepId)
  const places = ids.slice(ids.indexOf('decision'), ids.indexOf('origin-gone'))
  let go = (one: Simulation, way, stepId?: string) => arrive(one, first, way, stepId)
  const startOver = async () => {
    go = (await takeOver(simulation, first, inventoryOf(state.nodes.a2 ? large : small))).go
  }
  const life = lifeOf(simulation, random)
  const scenario: string[] = []
  for (let round = 0; round < 4; round++) {
    const { checkpoints, direction, rollbackTo } = await runState(simulation)
    const chosen = places[between(random, 0, places.length - 1)]
    const [way, stepId] =
      direction === 'rollback' ? ['back', rollbackTo] : [checkpoints.includes(chosen) ? 'back' : 'forward', chosen]
    const [from, to] = [checkpoints.at(-1), stepId ?? ids[0]].map((id) => ids.indexOf(id)).sort((a, b) => a - b)
    const chance = oneOf(random, Object.keys(life))
    const kinds = ['a rollout', 'a Job', 'a rollout', chance, ...oneOf(random, [[], ['a kill']])]
    // Each comes a few instants after the run has reached its step.
    let due = kinds.map((kind) => ({ kind, step: ids[between(random, from, to)], at: Number.POSITIVE_INFINITY }))
    let mayStop = false
    const happen = (event, process?) => {
      due = due.filter((one) => one !== event)
      scenario.push(`  ${event.kind}, ${process ? `in ${event.step}` : 'while nobody works'}`)
      if (event.kind === 'a kill') return process?.die()
      mayStop = life[event.kind]() || mayStop
      reconcile(state)
    }
    simulation.onInstant = (process, point = '') => {
      for (const event of due) {
        if (point.endsWith(`:${event.step}`))
          event.at = Math.min(event.at, simulation.instants + between(random, 0, 60))
        if (event.at <= simulation.instants) happen(event, process)
      }
    }
    scenario.push(`${way} to ${stepId}`)
    const ended = await go(simulation, way, stepId)
    simulation.onInstant = () => undefined
    scenario.push(`  ${ended}`)
    if (!mayStop) expect(ended, scenario.join('\n')).toMatch(/^(arrived|killed)$/)
    for (const event of due) happen(event)
    await simulation.idle(80_000)
    // A rollback refuses a node that has joined without flannel, or that has got Cilium, and says to take it out.
    if (chance.includes('joins') && (!state.nodes.a2.runs.flannel || ended.includes('Delete that node')))
      remove(simulation)
    if (chance.includes('node') || between(random, 0, 3) === 0) {
      scenario.push('  planned again, without the folder')
      await startOver()
    }
  }
  await startOver()
  await expectEnds(simulation, first, go, scenario.join('\n'))
})
