/** Node.js strips a runbook's types without checking them. So what a person hands to the library is checked here. */
import { z } from 'zod'
import { stepIdPattern } from '../engine/model.ts'
import { mistake } from './place.ts'

export const id = z.string().max(63).regex(stepIdPattern, 'expected kebab-case, such as stop-k3s')
export const text = z.string().min(1).max(1000)
export const isFunction = z.custom((value) => typeof value === 'function', 'expected a function')

export const seeManual = 'Correct the runbook. Every key is described in docs/library.md'

/** @throws InputError with the first mistake */
export function parseDefinition<Parsed>(
  what: string,
  schema: z.ZodType<Parsed>,
  definition: unknown,
  place: string | undefined,
): Parsed {
  const parsed = schema.safeParse(definition)
  if (parsed.success) return parsed.data
  const { issues } = parsed.error
  // A misspelt key is also a missing one.
  const issue = issues.find(({ code }) => code === 'unrecognized_keys') ?? issues[0]
  const key = issue?.path.join('.') ?? ''
  throw mistake(place, `${what}: ${key === '' ? '' : `${key}: `}${issue?.message}`, seeManual)
}
