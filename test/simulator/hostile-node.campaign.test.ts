import { afterEach, expect, test } from 'vitest'
import type { Outcome } from '../../src/access/ssh/node.ts'
import { sampleOrAll } from '../support/all-cases.ts'
import { prepareScenario } from './campaign.ts'
import { differences, endStateOf } from './end-state.ts'
import { OperatorProcess } from './operator/process.ts'
import { play, unaltered } from './play.ts'
import { brokenPromises } from './promises/all.ts'
import { between, nextRandom, oneOf, type RandomState } from './random.ts'

const seeds = Number(process.env.HOSTILE_SEEDS ?? sampleOrAll(6, 30))
const firstSeed = Number(process.env.HOSTILE_FIRST_SEED ?? 0)
const hostile = 'a1'

/** What a node may answer instead of the truth. `heard`: what other nodes have answered. */
function lie(truth: Outcome, heard: readonly string[], random: RandomState): Outcome {
  const { stdout } = truth
  const cut = between(random, 0, stdout.length)
  const lines = stdout.split('\n')
  const line = between(random, 0, lines.length - 1)
  const texts: [string, ...string[]] = [
    ...(['', stdout.slice(0, cut), stdout.slice(cut), stdout + stdout, `${stdout.slice(0, cut)}\0\u001b[2J`] as const),
    ...[lines.toSpliced(line, 1), lines.toSpliced(line, 0, '/../../s1/etc/passwd'), lines.toReversed()].map((one) =>
      one.join('\n'),
    ),
    '['.repeat(100_000),
    'x'.repeat(500_000),
    '{}\n'.repeat(50_000),
    heard.at(-1 - between(random, 0, 9)) ?? '',
  ]
  const answer = { stdout: oneOf(random, texts), stderr: '', durationMs: 1 }
  return oneOf<Outcome>(random, [
    { kind: 'exited', code: 0, ...answer },
    { kind: 'exited', code: 0, ...answer },
    { kind: 'exited', code: between(random, 0, 255), ...answer },
    { kind: 'unknown', reason: 'the connection was lost', ...answer },
  ])
}

const { node } = OperatorProcess.prototype
afterEach(() => {
  OperatorProcess.prototype.node = node
})

test(`${seeds} runs in which one node answers whatever it likes: the others keep their guards and end as they should`, async () => {
  const random: RandomState = { random: 1 }
  const heard: string[] = []
  let lying = false
  const firedTooEarly: string[] = []
  // Not a mock: it would keep every process that it was called on, each with a whole cluster.
  OperatorProcess.prototype.node = function (name) {
    const honest = node.call(this, name)
    return {
      ...honest,
      async run(command) {
        const truth = await honest.run(command)
        if (name !== hostile) heard.push(truth.stdout)
        const isRenewal = String(command.stdin).startsWith('# renew-guard\n')
        if (name !== hostile && isRenewal && truth.kind === 'exited' && truth.code === 95) firedTooEarly.push(name)
        heard.splice(0, heard.length - 10)
        return lying && name === hostile && nextRandom(random) < 0.2 ? lie(truth, heard, random) : truth
      },
    }
  }
  const { base, end, moments } = await prepareScenario({
    ...({ servers: 3, agents: 1, hostPort: true, flags: 'mixed', order: 'staged', tunnelPort: 8473 } as const),
  })
  let stopped = 0
  for (let seed = firstSeed; seed < firstSeed + seeds; seed++) {
    random.random = seed
    const simulation = (moments[between(random, 0, moments.length - 1)] ?? base.simulation).fork()
    lying = true
    // Any error but a MigrateError is thrown, and fails the test.
    const first = await play(simulation, base, 'forward', 'stop', unaltered)
    lying = false
    if (first !== 'finished') stopped++
    let ended = first
    for (let tries = 0; tries < 4 && ended !== 'finished'; tries++) {
      await simulation.idle(60_000)
      ended = await play(simulation, base, 'forward', 'accept', unaltered)
    }
    await simulation.idle(60_000)
    const others = (line: string) => !line.includes(hostile)
    const different = differences(end, endStateOf(simulation.state)).filter(others)
    const broken = brokenPromises({ base, trace: simulation.trace, simulation }).filter(others)
    expect({ ended, different, broken, firedTooEarly }, `seed ${seed}: ${JSON.stringify(first)}`).toEqual({
      ended: 'finished',
      different: [],
      broken: [],
      firedTooEarly: [],
    })
    // The simulated cluster is in it too.
    expect(process.resourceUsage().maxRSS, `seed ${seed}: kB of memory`).toBeLessThan(1_000_000)
  }
  // Lies that stop no run would prove little.
  expect(stopped).toBeGreaterThan(seeds / 4)
})
