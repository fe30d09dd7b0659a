import { afterAll, beforeAll, expect, test } from 'vitest'
import type { Lab } from '../../src/lab/lab.ts'
import { baselineReportSchema, verifiedSchema } from '../../src/report/json-reports.ts'
import { freshLab, takeDown } from './support/fresh-lab.ts'
import { migrate, mustMigrate } from './support/migrate.ts'
import { symptomOf } from './support/symptoms.ts'

// The report's cluster from the first look to the proof: one scenario, so one lab and these tests in their order.
const name = 'home'
let lab: Lab

beforeAll(async () => {
  lab = await freshLab({ name, scenario: 'home', servers: 1, agents: 2 })
  await symptomOf(lab)
})
afterAll(() => takeDown(name))

test('the baseline shows failures that come together, and REJECT counters that rise', async () => {
  const { evidence } = baselineReportSchema.parse(
    JSON.parse(await mustMigrate(lab, 'baseline', '--duration', '8m', '--json')),
  )
  const refused = evidence.rejects
    .flatMap(({ rejects }) => rejects)
    .filter(({ pod }) => pod.startsWith('homeassistant-'))
  const increments = refused.flatMap((one) => one.increments).filter(([, packets]) => packets > 0)
  expect(increments.length).toBeGreaterThan(5)
  const { diagnoses } = JSON.parse(
    await mustMigrate(lab, 'diagnose', '--duration', '60s', '--interval', '500ms', '--json'),
  )
  // A minute holds a burst or two: whether pairs without a policy fare better may then be within the intervals.
  expect(diagnoses[0]).toMatchObject({ rule: 'reject-gap', confidence: expect.stringMatching(/^(certain|likely)$/) })
})

test('after the move the failures are fixed, with intervals that do not overlap', async () => {
  await mustMigrate(lab, 'run', '--yes')
  const { code, stdout, stderr } = await migrate(lab, ['verify', '--duration', '8m', '--json'])
  const parsed = verifiedSchema.safeParse(JSON.parse(stdout))
  if (!parsed.success) throw new Error(`verify ended with ${code} and said ${stdout.slice(0, 2_000)}${stderr}`)
  const { compared, findings } = parsed.data
  const bad = findings.filter(({ level }) => level === 'blocks')
  expect(
    code,
    `${stderr}\n${JSON.stringify({ bad, pairs: compared?.pairs.filter((one) => one.verdict === 'worse') })}`,
  ).toBe(0)
  expect(compared?.failures, JSON.stringify(compared?.failures)).toMatchObject({ change: 'fixed', overlap: false })
  expect(compared?.rejects).toMatchObject({ change: 'fixed', overlap: false })
  // What failed before did so in bursts.
  const fixed = compared?.pairs.filter(({ verdict }) => verdict === 'fixed') ?? []
  expect(fixed.length).toBeGreaterThan(0)
  expect(fixed.some(({ before }) => (before?.clusteredP ?? 1) < 0.01)).toBe(true)
})
