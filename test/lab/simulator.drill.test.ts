import { fileURLToPath } from 'node:url'
import { afterAll, beforeAll, expect, test } from 'vitest'
import type { Lab } from '../../src/lab/lab.ts'
import { prepare } from '../simulator/base.ts'
import { contextOf, unattended } from '../simulator/operator/context.ts'
import { quietLab, takeDown } from './support/fresh-lab.ts'
import { mustMigrate } from './support/migrate.ts'
import { type Story, tellStory } from './support/side-by-side/story.ts'

// One story, told by real nodes and by simulated ones: where they differ, the simulator is wrong.
const name = 'side-by-side'
let lab: Lab
let real: Story
let simulated: Story

async function tellByNodes(): Promise<Story> {
  const plan = `${lab.stateDir}/plan.json`
  await mustMigrate(lab, 'plan', '-o', plan)
  const script = fileURLToPath(new URL('./support/side-by-side/of-nodes.ts', import.meta.url))
  const { code, stdout, stderr } = await lab.run([process.execPath, script, lab.inventoryFile, plan])
  if (code !== 0) throw new Error(`the nodes' story ended with ${code}: ${stderr}`)
  return JSON.parse(stdout) as Story
}

async function tellBySimulation(): Promise<Story> {
  const { simulation, run } = await prepare({
    servers: 3,
    agents: 1,
    hostPort: true,
    flags: 'nowhere',
    order: 'staged',
    tunnelPort: 8473,
  })
  const story = await simulation.drive(() =>
    simulation.process('alice', (process) => tellStory(contextOf(process, run, simulation.disk, unattended('stop')))),
  )
  if (story === 'killed') throw new Error('nobody was to be killed')
  return story
}

beforeAll(async () => {
  lab = await quietLab({ name, servers: 3, agents: 1 })
  simulated = await tellBySimulation()
  real = await tellByNodes()
  // A whole run and its way back, with a look around after every step.
}, 1_500_000)
afterAll(() => takeDown(name))

// One test, so that one run of the story shows every difference.
test('simulated nodes tell the same story as practice nodes', () => {
  const done = ({ forward }: Story) => forward.map(({ at, commands }) => ({ at, commands }))
  const stood = ({ forward }: Story) => forward.map(({ at, standing }) => ({ at, standing }))
  expect.soft(done(simulated), "each step's commands and their results").toEqual(done(real))
  expect.soft(stood(simulated), 'nodes and API before each step').toEqual(stood(real))
  expect.soft(simulated.back, 'the rollback, step by step').toEqual(real.back)
  expect.soft(simulated.turns, 'actions that no run takes').toEqual(real.turns)
})
