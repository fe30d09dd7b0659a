import { expect, test } from 'vitest'
import { sampleOrAll } from '../support/all-cases.ts'
import type { Scenario } from './base.ts'
import { prepareScenario, runSeed, scenarios } from './campaign.ts'
import { formatFaults } from './faults.ts'

/** Together they have each order of steps, both goals and each kind of fault. A seed's remainder says its scenario. */
export const sampleSeeds = [78, 192, 228, 55, 163, 93, 195, 41, 65]

/** Forty of each scenario. As many as you like: `npm run simulate -- --seeds 10000`. */
const allSeeds = Array.from({ length: 40 * scenarios.length }, (_, at) => scenarios.length + at)

/** Plays the seeds of the scenarios of one order: a file each, so that they run side by side. */
export function keepsItsPromises(order: Scenario['order']): void {
  const ofOrder = scenarios
    .map((scenario, index) => ({
      scenario,
      seeds: sampleOrAll(sampleSeeds, allSeeds).filter((seed) => seed % scenarios.length === index),
    }))
    .filter(({ scenario, seeds }) => scenario.order === order && seeds.length > 0)
  test.each(ofOrder)(
    '$scenario.servers servers, $scenario.agents agents, $scenario.order: every promise is kept, whatever goes wrong',
    async ({ scenario, seeds }) => {
      const prepared = await prepareScenario(scenario)
      for (const seed of seeds) {
        const { faults, broken } = await runSeed(prepared, seed)
        expect(broken, `npm run simulate -- --seed ${seed} --faults ${formatFaults(faults)}`).toEqual([])
      }
    },
  )
}
