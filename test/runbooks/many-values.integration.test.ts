import { Session } from 'node:inspector/promises'
import { expect, test } from 'vitest'
import { homePlan } from '../support/home-plan.ts'

/** As many keys in one map that a stage takes, and spread over maps that no stage knows. */
const valuesWith = (count: number) => ({
  kubeProxyReplacement: true,
  podLabels: Object.fromEntries(Array.from({ length: count }, (_, at) => [`label${at}`, 'a'])),
  ...Object.fromEntries(Array.from({ length: count / 4 }, (_, at) => [`part${at}`, { size: at }])),
})

test('the work of a plan grows in line with the keys of the values', async () => {
  const session = new Session()
  session.connect()
  await session.post('Profiler.enable')
  await session.post('Profiler.startPreciseCoverage', { callCount: true })
  /** Calls of all functions, also those of libraries. */
  async function callsWith(count: number) {
    await session.post('Profiler.takePreciseCoverage')
    await homePlan(valuesWith(count))
    const { result } = await session.post('Profiler.takePreciseCoverage')
    return result.flatMap(({ functions }) => functions).reduce((sum, { ranges }) => sum + ranges[0].count, 0)
  }
  try {
    // The first plan also loads modules.
    await callsWith(4)
    const [few, some, many] = [await callsWith(8), await callsWith(208), await callsWith(608)]
    const [early, late] = [(some - few) / 200, (many - some) / 400]
    expect(early).toBeGreaterThan(0)
    expect(late / early).toBeLessThan(1.1)
  } finally {
    await session.post('Profiler.stopPreciseCoverage')
    session.disconnect()
  }
})
