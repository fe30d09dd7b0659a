import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { unpack } from '../stored/samples.ts'

test('--json gives an id to every finding of a stored plan, and of a new one', async () => {
  using sample = unpack('0.1.0-e328a44')
  const findingsOf = async (...args: string[]) =>
    JSON.parse((await sample.migrate('plan', '--json', ...args)).stdout).findings
  const { findings: stored } = JSON.parse(readFileSync(sample.path('plan.json'), 'utf8')).plan
  expect(stored.length).toBeGreaterThan(10)
  expect(await findingsOf('--show', sample.path('plan.json'))).toEqual(stored.map((one) => ({ id: 'other', ...one })))

  const ids = (await findingsOf('--facts', sample.path('facts.json'))).map(({ id }) => id)
  expect(ids).toContain('kernel-version')
  expect(ids).not.toContain('other')
})
