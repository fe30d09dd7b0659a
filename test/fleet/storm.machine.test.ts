import { test } from 'vitest'
import { storm } from './support/storm.ts'

test('20 clusters on three workers, with lost nodes, lines, workers and database', { timeout: 600_000 }, async () => {
  await storm(20, 8)
})
