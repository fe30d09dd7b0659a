import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'
import { findingId, titlesById } from '../../src/report/finding-ids.ts'
import { unpack } from '../stored/samples.ts'
import { titlesIn } from './finding-titles.ts'

const advice =
  'Add each to src/report/finding-ids.ts: a changed title to the id of its check, a new check with a new id'

test('every title in the source has an id', () => {
  const titles = titlesIn(fileURLToPath(new URL('../..', import.meta.url)))
  expect(titles.length).toBeGreaterThan(100)
  expect(
    titles.filter((title) => findingId(title) === 'other'),
    advice,
  ).toEqual([])
})

test('no title is taken by another id, whatever is filled in', () => {
  for (const [id, titles] of Object.entries(titlesById))
    for (const title of titles) expect(findingId(title.replaceAll('*', '10.0.0.0/8')), title).toBe(id)
})

test('--json gives an id to every finding of a stored plan, and of a new one', async () => {
  using sample = unpack('0.1.0-e328a44')
  for (const args of [
    ['--show', sample.path('plan.json')],
    ['--facts', sample.path('facts.json')],
  ]) {
    const findings: { id: string; title: string }[] = JSON.parse(
      (await sample.migrate('plan', '--json', ...args)).stdout,
    ).findings
    expect(findings.map(({ id }) => id)).toContain('kernel-version')
    expect([...new Set(findings.filter(({ id }) => id === 'other').map(({ title }) => title))], advice).toEqual([])
  }
})
