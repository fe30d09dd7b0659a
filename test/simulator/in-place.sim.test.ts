import { describe, expect, test } from 'vitest'
import type { Command } from '../../src/access/ssh/node.ts'
import { holdMs } from '../../src/moves/in-place/pace.ts'
import { cutOff, reconcile } from './cluster/evolve.ts'
import { leases, runningSandboxes } from './cluster/handover.ts'
import { sandboxOf, stopSandbox } from './cluster/pods.ts'
import { differences, endStateOf } from './end-state.ts'
import {
  expectKillsSurvived,
  keepPodsStarting,
  killInLastRestart,
  networksOf,
  settle,
  walk,
  whenSent,
} from './in-place.ts'
import { withOperation, withoutUndo, withSteps } from './mutants.ts'
import type { OperatorProcess } from './operator/process.ts'
import type { Alter } from './play.ts'
import { timesApartMs } from './promises/pods-undisturbed.ts'
import type { Simulation } from './simulation.ts'

const { base, at, go, broken, expectToReach } = await walk()
const origin = endStateOf(base.simulation.state)

const sightings = ({ trace }: Simulation) => trace.filter((entry) => entry.kind === 'seen')
const longestApartMs = (one: Simulation) => Math.max(0, ...timesApartMs(sightings(one), one.state.nowMs))
const sandboxes = ({ state }: Simulation) => Object.values(state.nodes).flatMap(runningSandboxes)
const allOn = (network: string) => ({ s1: network, s2: network, s3: network, a1: network })
const kill = (process: OperatorProcess) => process.die()

test('a whole move and its rollback: the same pods with the same addresses, and nothing is left', async () => {
  const simulation = at('decision-gone')
  expect(await go(simulation, 'forward')).toBe('arrived')
  expect(sandboxes(simulation).map(({ id, ip, network }) => [id, ip, network])).toEqual(
    sandboxes(base.simulation).map(({ id, ip }) => [id, ip, 'cilium']),
  )
  const end = endStateOf(simulation.state)
  expect(end.reach).toEqual(origin.reach)
  const ofNodes = Object.entries(end).flatMap(([part, lines]) => (/ (files|rules|routes)$/.test(part) ? lines : []))
  expect(ofNodes.filter((line) => /cni-migrate|proto 197/.test(line) && !line.includes('config.yaml.d'))).toEqual([])
  expect(await go(simulation, 'back')).toBe('arrived')
  await settle(simulation)
  expect(differences(origin, endStateOf(simulation.state))).toEqual([])
  expect(broken(simulation)).toEqual([])
  expect(longestApartMs(simulation)).toBeLessThan(500)
})

test('killed while the agents restart for the last time, it resumes to the same end, and rolls back', async () => {
  const simulation = at('commit')
  killInLastRestart(simulation)
  expect(await go(simulation, 'forward')).toBe('killed')
  await settle(simulation)
  const resumed = simulation.fork()
  await expectToReach(resumed, 'forward', 'decision-gone', 'resumed')
  expect(resumed.state.cilium.release?.values).not.toMatch(/cni-migrate|updateStrategy/)
  for (const one of [simulation, resumed]) {
    expect(await go(one, 'back')).toBe('arrived')
    await settle(one)
    expect([differences(origin, endStateOf(one.state)), broken(one)]).toEqual([[], []])
  }
})

test('pods start and end in every phase: no address is given out twice, and none is lost', async () => {
  const simulation = base.simulation.fork()
  keepPodsStarting(simulation)
  expect(await go(simulation, 'forward')).toBe('arrived')
  expect(await go(simulation, 'back')).toBe('arrived')
  await settle(simulation)
  expect(broken(simulation)).toEqual([])
  const started = sightings(simulation).flatMap(({ pods }) => Object.values(pods).map(({ sandbox }) => sandbox))
  expect(new Set(started).size).toBeGreaterThan(50)
  const paths = Object.values(simulation.state.nodes).flatMap(({ files }) => Object.keys(files))
  expect(paths.filter((path) => path.startsWith(`${leases}/10.`)).sort()).toEqual(
    sandboxes(simulation)
      .map(({ ip }) => `${leases}/${ip}`)
      .sort(),
  )
})

// The other steps are in in-place-kills.campaign.test.ts.
test('killed at each fault point of the switch and of its undo, it resumes and rolls back', () =>
  expectKillsSurvived('switch'))

describe('in the switch', () => {
  const troubles: Record<string, (simulation: Simulation, process: OperatorProcess) => void> = {
    'migrate is killed': (_simulation, process) => process.die(),
    'an answer is lost': (simulation) => {
      simulation.nextCommand = 'unanswered'
    },
    'a node is cut off': ({ state }) => state.nodes.a1 && cutOff(state, state.nodes.a1, 40_000),
  }
  const cases = Object.entries(troubles).flatMap(([what, trouble]) =>
    ['propose', 'renew', 'patch'].map((command) => ({ what, command, trouble })),
  )

  test.each(cases)('$what at $command: the nodes agree again, and both ways on work', async ({ command, trouble }) => {
    const simulation = at('proved')
    let hasHappened = false
    whenSent(simulation, command, (process) => {
      hasHappened = true
      trouble(simulation, process)
    })
    await go(simulation, 'forward', 'switch')
    expect(hasHappened).toBe(true)
    await simulation.idle(45_000)
    expect(new Set(Object.values(networksOf(simulation))).size).toBe(1)
    await expectToReach(simulation.fork(), 'forward', 'switch', 'resumed')
    await expectToReach(simulation, 'back', 'proved', 'rolled back')
  })

  test('a pod that is deleted between each read of the pods and its probe does not undo it', async () => {
    const simulation = at('proved')
    const { state } = simulation
    const doomed = ['a1', 's3']
    const deleteOne = () => {
      const node = state.nodes[doomed.shift()]
      const pod = state.pods.find(({ name }) => name === `web-${node.name}`)
      stopSandbox(state, node, sandboxOf(node, pod))
      state.pods = state.pods.filter((one) => one !== pod)
      reconcile(state)
    }
    let isDue = false
    const send = simulation.sendCommand.bind(simulation)
    simulation.sendCommand = (node, command, reply) => {
      if (isDue && command.argv.includes('connect-probe')) {
        isDue = false
        deleteOne()
      }
      send(node, command, reply)
    }
    const deleting: Alter = (context) => {
      const compare = (families, record) => {
        isDue = families.includes('reachability') && networksOf(simulation).s1 === 'cilium'
        return context.world.compare(families, record)
      }
      return { ...context, world: { ...context.world, compare } }
    }
    expect(await go(simulation, 'forward', 'switch', deleting)).toBe('arrived')
    expect([doomed, networksOf(simulation)]).toEqual([['s3'], allOn('cilium')])
  })

  test('a node that alone has got the request switches back by itself', async () => {
    const simulation = at('proved')
    whenSent(simulation, 'propose', kill)
    expect(await go(simulation, 'forward')).toBe('killed')
    await simulation.idle(3_000)
    expect(networksOf(simulation)).toEqual({ ...allOn('flannel'), s1: 'cilium' })
    await settle(simulation)
    expect([networksOf(simulation), longestApartMs(simulation)]).toEqual([allOn('flannel'), holdMs.least])
  })

  test('a switch back that only one node has heard of is taken back, and the next rollback finishes it', async () => {
    const simulation = at('switch')
    whenSent(simulation, 'propose', kill)
    expect(await go(simulation, 'back', 'proved')).toBe('killed')
    await settle(simulation)
    expect(networksOf(simulation)).toEqual(allOn('cilium'))
    await expectToReach(simulation, 'back', 'proved', 'rolled back')
  })
})

describe('with a slow node', () => {
  /** The commands of the switch reach a1 late. */
  const slowBy =
    (delayMs: (command: string) => number): Alter =>
    (context) => {
      const { nodes, clock } = context.world
      const get = (name: string) => ({
        ...nodes.get(name),
        async run(command: Command) {
          const word = command.argv[4] ?? ''
          if (name === 'a1' && /^(clock|measure|propose|renew|ask)$/.test(word)) await clock.sleep(delayMs(word))
          return nodes.get(name).run(command)
        },
      })
      return { ...context, world: { ...context.world, nodes: { ...nodes, get } } }
    }

  test('all switch together, and its renewals get more time', async () => {
    const simulation = at('proved')
    const slow = slowBy((command) => (command === 'renew' ? 7_000 : 2_000))
    expect(await go(simulation, 'forward', 'switch', slow)).toBe('arrived')
    expect(await go(simulation, 'back', 'proved', slow)).toBe('arrived')
    await settle(simulation)
    expect([networksOf(simulation), broken(simulation)]).toEqual([allOn('flannel'), []])
    expect(longestApartMs(simulation)).toBeLessThan(500)
  })

  test.each([1_000, 3_900])('that takes %d ms and then misses the request, the lease bounds the damage', async (ms) => {
    const simulation = at('proved')
    const slow = slowBy((command) => (command === 'propose' ? 60_000 : ms))
    expect(await go(simulation, 'forward', 'switch', slow)).toMatch('a1 did not answer within')
    await simulation.idle(90_000)
    expect([networksOf(simulation), broken(simulation)]).toEqual([allOn('flannel'), []])
  })

  test('that is too slow, no node switches, and the run says which it waits for', async () => {
    const simulation = at('proved')
    const slow = slowBy(() => 6_000)
    expect(await go(simulation, 'forward', 'switch', slow)).toMatch(/quick enough.*a1 takes 6(\.\d)? s to answer/)
    expect([networksOf(simulation), longestApartMs(simulation)]).toEqual([allOn('flannel'), 0])
  })

  test('that is too slow, the way back is not refused', async () => {
    const simulation = at('switch')
    const slow = slowBy(() => 12_000)
    expect(await go(simulation, 'back', 'proved', slow)).toBe('arrived')
    expect([networksOf(simulation), broken(simulation)]).toEqual([allOn('flannel'), []])
  })
})

describe('a node loses power in the trial', () => {
  test('it comes back on Cilium, and the run can finish', async () => {
    const simulation = at('trial-holds')
    simulation.powerOff('a1', 20_000)
    await simulation.idle(60_000)
    expect(networksOf(simulation)).toEqual(allOn('cilium'))
    expect(endStateOf(simulation.state).reach).toEqual(origin.reach)
    expect(await go(simulation, 'forward')).toBe('arrived')
    expect(broken(simulation)).toEqual([])
  })

  test('without migrate, the ConfigMap takes the others back, and it follows when it boots', async () => {
    const simulation = at('trial-holds')
    simulation.powerOff('a1', 60_000)
    expect(networksOf(simulation)).toEqual({ ...allOn('cilium'), a1: null })
    Object.assign(simulation.state.objects['ConfigMap kube-system/cni-migrate-handover'], {
      data: { network: 'flannel' },
    })
    await simulation.idle(2_000)
    expect(networksOf(simulation)).toEqual({ ...allOn('flannel'), a1: null })
    await simulation.idle(90_000)
    expect(networksOf(simulation)).toEqual(allOn('flannel'))
    expect(await go(simulation, 'back')).toBe('arrived')
    await settle(simulation)
    expect(differences(origin, endStateOf(simulation.state))).toEqual([])
    expect(broken(simulation)).toEqual([])
  })
})

describe('P18 catches a planted mistake', () => {
  /** In the arguments and the input of each request. */
  const replacing =
    (word: string, other: string): Alter =>
    (context) => {
      const { nodes } = context.world
      const changed = ({ argv, stdin, ...rest }: Command) => ({
        ...rest,
        argv: argv.map((one) => (one === word ? other : one)),
        stdin: argv[3] === 'handover' ? String(stdin).replace(word, other) : stdin,
      })
      const get = (name: string) => ({ ...nodes.get(name), run: (command) => nodes.get(name).run(changed(command)) })
      return { ...context, world: { ...context.world, nodes: { ...nodes, get } } }
    }

  test('a node holds a switch for a minute', async () => {
    const simulation = at('proved')
    whenSent(simulation, 'propose', kill)
    await go(simulation, 'forward', 'switch', replacing(`"forMs":${holdMs.least}`, '"forMs":60000'))
    await simulation.idle(70_000)
    expect(broken(simulation)).toEqual(['P18: pods did not reach each other for 60 s'])
  })

  test('Cilium is removed while pods still have its interfaces', async () => {
    const simulation = at('adopt')
    await go(simulation, 'back', 'keeper', (context) => withOperation(context, 'handover.adopted', withoutUndo))
    expect(broken(simulation)[0]).toMatch(/^P18: .* was restarted, or lost its interface$/)
  })

  test("after the commit, a rollback lets flannel's IPAM give out addresses without knowing Cilium's", async () => {
    const simulation = at('keeper-gone')
    keepPodsStarting(simulation)
    await go(simulation, 'back', 'trial-holds', replacing('plug-in', 'clock'))
    expect(broken(simulation)[0]).toMatch(/^P18: .* and .* have the address 10\.42\./)
  })

  test('an agent enforces no policy when its node switches', async () => {
    const simulation = at('proved')
    simulation.state.cilium.enforcing.a1 = false
    const provedOnce: Alter = (context) => withSteps(context, (step) => ({ ...step, isPrecondition: undefined }))
    await go(simulation, 'forward', 'switch', provedOnce)
    expect(broken(simulation)).toEqual(['P18: no policy was enforced for shop/db-1'])
  })
})

test('with an agent that enforces no policy, the run stops before the switch', async () => {
  const simulation = at('adopt')
  simulation.state.cilium.enforcing.a1 = false
  const impatient: Alter = (context) => withSteps(context, (step) => ({ ...step, timeoutMs: 1_000 }))
  expect(await go(simulation, 'forward', 'switch', impatient)).toMatch(/shop\/db-1.* would be allowed/)
  expect([networksOf(simulation), broken(simulation)]).toEqual([allOn('flannel'), []])
})
