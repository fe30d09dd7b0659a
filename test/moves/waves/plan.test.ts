import { expect, test } from 'vitest'
import { takesMs } from '../../../src/report/plan-summary.ts'
import { planAgain } from '../../../src/run/plan-check.ts'
import { inventoryOf, planNow } from '../../simulator/base.ts'
import { inPlace } from '../../simulator/campaign.ts'
import { makeCluster } from '../../simulator/cluster/make.ts'
import { Simulation } from '../../simulator/simulation.ts'

test('a plan that was made with another limit has another estimate, and is refused by the name of the key', async () => {
  const scenario = { ...inPlace, servers: 1, agents: 3 }
  const [simulation, inventory] = [new Simulation(makeCluster(scenario, 1)), inventoryOf(scenario)]
  const planWith = (more: object) =>
    planNow(simulation, { ...inventory, ...more }, 'k3s-flannel-to-cilium-in-place', {})
  const [usual, limited] = [await planWith({}), await planWith({ maxWaveSize: 1 })]
  expect(takesMs(limited.plan.steps)).toBeGreaterThan(takesMs(usual.plan.steps))
  expect(() => planAgain('plan.json', limited, inventory, limited.plan.toolVersion)).toThrow(
    /^maxWaveSize in .* has changed since plan\.json was made/,
  )
})
