/** P34. One path breaks at a random moment, while the run goes on, or rests at a checkpoint. */
import { expect, test } from 'vitest'
import { exitCodes } from '../../src/base/errors.ts'
import { seedsOf } from '../support/all-cases.ts'
import { gateway } from './cluster/reach.ts'
import { type Alter, unaltered } from './play.ts'
import { between, oneOf } from './random.ts'
import { moved, shopOnFlannel } from './verdict/shop.ts'
import { dnsAddress, nodePort } from './verdict/truth.ts'

const inTrial = shopOnFlannel()
expect(await inTrial.type('run --until trial')).toBeNull()
const onCilium = await moved(inTrial.fork())
const beforePool = onCilium.fork()
expect(await beforePool.type('resume --until addresses-ready')).toBeNull()
const beforeProxy = onCilium.fork()
expect(await beforeProxy.type('resume --until services-served-1')).toBeNull()

/** Where a seed begins, and the steps ahead of it that make a rollback slower. */
const parts = [
  { start: inTrial, steps: ['commit', 'commit-flags', 'commit-servers'] },
  { start: beforeProxy, steps: ['kube-proxy-off-flags', 'kube-proxy-off-servers'] },
  { start: beforePool, steps: ['servicelb-off-flags', 'servicelb-off-servers'] },
]

/** The run's last check has begun no longer ago than this, when such a step acts. */
const blindMs = (stepId: string) => (stepId === 'commit' ? 10_000 : 40_000)

function drawCut({ state }, dice) {
  const nodes = Object.values(state.nodes)
  const one = oneOf(dice, nodes)
  const other = oneOf(
    dice,
    nodes.filter((node) => node !== one),
  )
  return oneOf(dice, [
    { from: one.name, to: `tunnel of ${other.name}` },
    { from: one.name, to: 'new pods' },
    { from: `pods of ${one.name}`, to: gateway },
    { from: `pods of ${one.name}`, to: dnsAddress },
    { from: 'outside', to: `${one.address}:${nodePort}` },
  ])
}

async function play(seed: number, alter: Alter = unaltered) {
  const dice = { random: seed }
  const { start, steps } = oneOf(dice, parts)
  const site = start.fork()
  const { state, simulation } = site
  const ids = site.runs[0].of.plan.steps.map(({ stepId }) => stepId)
  const cut = drawCut(site, dice)
  const breakMs = state.nowMs + between(dice, 0, 120_000)
  const [passed, begun] = [[], new Set()]
  const emit = ({ kind, stepId }) => {
    if (kind !== 'task-started' || !steps.includes(stepId) || begun.has(stepId)) return
    begun.add(stepId)
    if (state.nowMs - breakMs > blindMs(stepId)) passed.push(stepId)
  }
  site.mistake = { context: (context) => alter({ ...context, emit }, simulation) }
  simulation.onInstant = () => {
    if (state.nowMs >= breakMs) state.lan.cuts = [cut]
  }
  // It rests just before such a step, so no gate stands between.
  const rest = ids[ids.indexOf(oneOf(dice, steps)) - 1]
  let { code } = await site.exit(`resume --until ${rest}`)
  await simulation.idle(oneOf(dice, [0, 60_000, 200_000]))
  if (code === exitCodes.stopped) ({ code } = await site.exit(`resume --until ${steps.at(-1)}`))
  return { seed, cut, passed, wasBlocked: code === exitCodes.blocked }
}

const seeds = seedsOf('NO_RETURN', [1, 2], 10)

test('no run passes a point of no return while a path is broken', async () => {
  const played = []
  for (const seed of seeds) played.push(await play(seed))
  console.log(`${played.filter(({ wasBlocked }) => wasBlocked).length} of ${seeds.length} runs were blocked`)
  expect(played.filter(({ passed }) => passed.length > 0)).toEqual([])
})

test('it notices a run that makes no last check', async () => {
  let passed = []
  for (let seed = 1; seed <= 20 && passed.length === 0; seed++)
    ({ passed } = await play(seed, ({ lastCheck: _, ...context }) => context))
  expect(passed).not.toEqual([])
})
