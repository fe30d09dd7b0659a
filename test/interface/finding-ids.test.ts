import { expect, test } from 'vitest'
import { allFindings } from '../../packaging/reference/findings.ts'
import { idOfFormerTitle, titlesById } from '../../src/model/earlier-releases/findings.ts'
import { unpack } from '../stored/samples.ts'

test('a check has the id that earlier releases gave to its title', () => {
  const known = allFindings.filter(({ title }) => idOfFormerTitle(title) !== 'other')
  expect(known.length).toBeGreaterThan(100)
  expect(known.filter(({ id, title }) => id !== idOfFormerTitle(title))).toEqual([])
})

test('no title is taken by another id, whatever is filled in', () => {
  for (const [id, titles] of Object.entries(titlesById))
    for (const title of titles) expect(idOfFormerTitle(title.replaceAll('*', '10.0.0.0/8')), title).toBe(id)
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
    expect([...new Set(findings.filter(({ id }) => id === 'other').map(({ title }) => title))]).toEqual([])
  }
})
