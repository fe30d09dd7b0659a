import { test } from 'vitest'
import { storm } from './support/storm.ts'

test('200 clusters on three workers, with lost nodes, lines, workers and database', {
  timeout: 3_600_000,
}, async () => {
  console.log(await storm(200, 32))
})
