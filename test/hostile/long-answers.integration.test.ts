/** How the time to read them grows: bench/long-answers.ts. */
import { test } from 'vitest'
import { hostile } from './support/cases.ts'
import { anyLong, longAnswer, longAnswers } from './support/long-answers.ts'
import { cameOf } from './support/oracle.ts'

const length = 200_000

test.each(longAnswers(length))('a long answer is read, or gets one clear error: %s (%#)', async (_what, read) => {
  await cameOf(read)
})

hostile('node answers: long', anyLong, async (one) => {
  const [, read] = longAnswer(one, length)
  await cameOf(read)
})
