/** OWNER_SEEDS=1000 plays more scenarios, from OWNER_FROM on. */
import { describe, expect, test } from 'vitest'
import { runbooks } from '../../runbooks/runbooks.ts'
import { fromAnyState } from '../../src/library/for-engine.ts'
import { standingBy } from '../../src/moves/in-place/standby.ts'
import { seedsOf } from '../support/all-cases.ts'
import { differences, endStateOf } from './end-state.ts'
import { deeds, deployed, rest, setValues } from './owner/deeds.ts'
import { beginnings, movedFormerly, playScenario, scenarioOf } from './owner/scenarios.ts'
import { sight } from './sighting.ts'

const seeds = seedsOf('OWNER', [4, 8, 12], 12)

test.each(seeds)(
  'scenario %d: each command refuses with nothing changed, or leaves a working cluster',
  async (seed) => {
    await playScenario(scenarioOf(seed))
  },
)

const secondRun = ['moved', 'adds a value to the inventory', 'run']

/** The move is planned and run wherever the cluster stands, as up to 0.17.2. */
const noStartStates = {
  choice: (choice, inventory) => ({ options: {}, runbook: fromAnyState(runbooks[choice.runbook.name], inventory) }),
  context: ({ checkWayForward: _, checkStep: _step, ...context }) => context,
}
const noPreflight = { context: ({ checkRollback: _, ...context }) => context }

test('after the move, a new value in the inventory changes only that value', async () => {
  const { version, values } = deployed(beginnings.moved.state)
  const site = await playScenario(secondRun.toSpliced(1, 0, 'writes another version'))
  expect(deployed(site.state)).toEqual({ version, values: { ...values, prometheus: { enabled: true } } })
  expect((await site.plan()).plan.steps).toEqual([])
})

test("a rollback that keeps Cilium overwrites the owner's later value only if the inventory accepts that", async () => {
  const site = await playScenario(secondRun)
  const resources = { requests: { memory: '300Mi' } }
  await setValues(site, { resources })
  const [, name] = /add to accept in the inventory: "(.*?)"/s.exec(await site.type('rollback'))
  expect([name, deployed(site.state).values.resources]).toEqual([
    expect.stringMatching(/^value-dropped:res/),
    resources,
  ])
  const run = site.runs[0]
  run.of = { ...run.of, inventory: { ...run.of.inventory, accept: [name] } }
  expect(await site.type('rollback')).toBeNull()
  expect(deployed(site.state).values).not.toHaveProperty('resources')
})

test('a saved plan that has run is refused before its first change', async () => {
  const site = await playScenario(secondRun)
  expect(await site.type('run plan.json')).toMatch("Cilium's values have changed since plan")
})

test.each([
  ['moved', 'switches kube-proxy off', 'run --runbook cilium-to-flannel', 'rollback --to cilium-uninstalled'],
  [...secondRun, 'switches kube-proxy off', 'run plan.json'],
  ['prepared', "loses the runs' folder", 'upgrades Cilium', 'resume --until proved'],
])('a rare scenario ends well: %s, %s, %s, %s', async (...scenario) => {
  await playScenario(scenario)
})

describe('the scenarios find what a repair prevents', () => {
  test('a second move', () =>
    expect(playScenario(secondRun.with(0, 'moved formerly'), noStartStates)).rejects.toThrow(/^[^\n]*is cut off/))

  test.each([
    ['switches kube-proxy off', /^it failed half-way.*kube-proxy has not written its rules/s],
    ['switches WireGuard on', /^WireGuard is gone/],
    ['gives Flux a HelmRelease', /^it acted behind the back of Flux/],
    ['writes a CiliumNetworkPolicy', /^the owner's policy is no longer enforced/],
  ])('a late rollback after the owner %s', async (deed, harm) => {
    await expect(playScenario(['moved', deed, 'rollback'], noPreflight)).rejects.toThrow(harm)
    expect(deployed((await playScenario(['moved', deed, 'rollback'])).state)).toBeNull()
  })

  test('a late switch back after the owner upgrades Cilium', () =>
    expect(playScenario(['moved', 'upgrades Cilium', 'rollback --to before-switch'], noPreflight)).rejects.toThrow(
      /^Cilium's version changed/,
    ))
})

test('a rollback does not end with 0 while traffic that worked fails', async () => {
  const site = beginnings.prepared.fork()
  const { a1 } = site.state.nodes
  const tunnel = a1.links.find(({ name }) => name === 'flannel.1')
  tunnel.up = false
  const { code, error } = await site.exit('rollback')
  expect(code).toBe(5)
  expect(error).toMatch('every change is undone, but some things that worked before the run still fail')
  expect(error).toMatch("The pods' network is cut between a1 and s1")
  expect(error).not.toMatch(/To do: .*roll ?back/)
  tunnel.up = true
  await site.type('verify')
  expect(site.verified.filter(({ level }) => level === 'blocks')).toEqual([])
})

describe('a cluster that a second move has broken', () => {
  const formerUndo = (context) => {
    const former = (step) =>
      step.id === 'keeper' ? { ...step, operation: { ...step.operation, undo: standingBy.undo } } : step
    const phases = (...given) =>
      context.runbook.phases(...given).map((one) => ({ ...one, steps: one.steps.map(former) }))
    return { ...context, runbook: { ...context.runbook, phases } }
  }

  test.each([
    { wasRolledBack: false, hasFolder: true },
    { wasRolledBack: true, hasFolder: true },
    { wasRolledBack: true, hasFolder: false },
  ])('is as before after a rollback: %o', async ({ wasRolledBack, hasFolder }) => {
    const site = Object.assign(movedFormerly.fork(), { mistake: noStartStates })
    deeds[secondRun[1]](site)
    expect(await site.type('run')).toMatch('Cannot find device')
    site.mistake = { context: formerUndo }
    if (wasRolledBack) expect(await site.type('rollback')).toMatch('Cannot find device')
    expect(sight(site.state).apart).not.toEqual([])

    site.mistake = {}
    if (!hasFolder) site.runs = []
    expect(await site.type('run')).toMatch('stay on Cilium: migrate rollback')
    if (!wasRolledBack) expect(await site.type('resume')).toMatch('stay on Cilium, run: migrate rollback')
    expect(await site.type('rollback')).toBeNull()
    await rest(site)
    expect(differences(endStateOf(movedFormerly.state), endStateOf(site.state))).toEqual([])
  })
})

describe("in a take-over, one agent's word decides for no other", () => {
  const passedGates = ({ runs }) =>
    runs[0].disk.journal.lines
      .map((line) => JSON.parse(line))
      .flatMap(({ kind, stepId }) => (kind === 'gate-passed' ? stepId : []))

  test('that it has committed', async () => {
    const site = Object.assign(beginnings.trial.fork(), { runs: [] })
    site.state.nodes.a1.handover.committed = true
    expect(await site.type('run')).toMatch(
      'flannel stays ready as a fallback. a1 reports that it has ended the trial on Cilium',
    )
    const back = site.fork()
    expect(await back.type('rollback --to before-switch')).toBeNull()
    expect(Object.values(back.state.nodes).map(({ unit, handover }) => [unit.starts, handover.network])).toEqual([
      [1, 'flannel'],
      [1, 'flannel'],
    ])
    expect(await site.type('resume --until commit')).toBeNull()
    expect(passedGates(site)).toEqual(expect.arrayContaining(['trial', 'trial-holds']))
  })

  test('that it is on Cilium', async () => {
    const site = Object.assign(beginnings.prepared.fork(), { runs: [] })
    site.state.nodes.a1.handover.proposal = { network: 'cilium', untilMs: site.state.nowMs + 10_000 }
    await site.simulation.idle(2_000)
    expect(await site.type('run')).toMatch('a1 reports that its pods use Cilium')
    expect(await site.type('resume --until switch')).toBeNull()
    expect(passedGates(site)).toContain('proved')
  })
})
