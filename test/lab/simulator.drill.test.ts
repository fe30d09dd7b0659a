import { fileURLToPath } from 'node:url'
import { afterAll, beforeAll, expect, test } from 'vitest'
import type { Lab } from '../../src/lab/lab.ts'
import { prepare } from '../simulator/base.ts'
import { contextOf, unattended } from '../simulator/operator/context.ts'
import { quietLab, takeDown } from './support/fresh-lab.ts'
import { mustMigrate } from './support/migrate.ts'
import { playScenario, type Scenario } from './support/side-by-side/scenario.ts'

// One scenario, played by real nodes and by simulated ones: where they differ, the simulator is wrong.
const name = 'side-by-side'
let lab: Lab
let real: Scenario
let simulated: Scenario

async function playByNodes(): Promise<Scenario> {
  const plan = `${lab.stateDir}/plan.json`
  await mustMigrate(lab, 'plan', '-o', plan)
  const script = fileURLToPath(new URL('./support/side-by-side/of-nodes.ts', import.meta.url))
  const { code, stdout, stderr } = await lab.run([process.execPath, script, lab.inventoryFile, plan])
  if (code !== 0) throw new Error(`the nodes' scenario ended with ${code}: ${stderr}`)
  return JSON.parse(stdout) as Scenario
}

async function playBySimulation(): Promise<Scenario> {
  const { simulation, run } = await prepare({
    servers: 3,
    agents: 1,
    hostPort: true,
    flags: 'nowhere',
    order: 'staged',
    tunnelPort: 8473,
  })
  const scenario = await simulation.drive(() =>
    simulation.process('alice', (process) =>
      playScenario(contextOf(process, run, simulation.disk, unattended('stop'))),
    ),
  )
  if (scenario === 'killed') throw new Error('nobody was to be killed')
  return scenario
}

beforeAll(async () => {
  lab = await quietLab({ name, servers: 3, agents: 1 })
  simulated = await playBySimulation()
  real = await playByNodes()
  // A whole run and its way back, with a look around after every step.
}, 1_500_000)
afterAll(() => takeDown(name))

// One test, so that one run of the scenario shows every difference.
test('simulated nodes behave as practice nodes do', () => {
  const done = ({ forward }: Scenario) => forward.map(({ at, commands }) => ({ at, commands }))
  const stood = ({ forward }: Scenario) => forward.map(({ at, standing }) => ({ at, standing }))
  expect.soft(done(simulated), "each step's commands and their results").toEqual(done(real))
  expect.soft(stood(simulated), 'nodes and API before each step').toEqual(stood(real))
  expect.soft(simulated.back, 'the rollback, step by step').toEqual(real.back)
  expect.soft(simulated.turns, 'actions that no run takes').toEqual(real.turns)
})
