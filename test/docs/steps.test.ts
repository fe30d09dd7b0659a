import { expect, test } from 'vitest'
import { z } from 'zod'
import { optionTable } from '../../packaging/reference/steps.ts'
import { tables } from '../../src/library/builtin.ts'
import { withOptions } from '../../src/model/steps/declare.ts'

const stepWith = (options) => [['drain', withOptions(options, () => null)]]

test('every option of a built-in step has an explanation', () => {
  expect(optionTable(tables.flatMap((table) => Object.entries(table)))).toContain('| `flannel` | `off` (default)')
})

test('an option without an explanation is refused', () => {
  expect(() => optionTable(stepWith({ force: z.boolean().default(false) }))).toThrow(
    'the option force of the step drain has no explanation',
  )
})

test('an explanation is found behind a default, and the default is marked', () => {
  const force = z.boolean().describe('Evicts all pods.').default(false)
  expect(optionTable(stepWith({ force }))).toContain('| `force` | `true`, `false` (default) | Evicts all pods. |')
})
