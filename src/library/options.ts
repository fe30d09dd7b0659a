import type { z } from 'zod'
import { InputError } from '../base/errors.ts'
import { calling } from './place.ts'

/** `appUrl` is `--app-url`. */
export const flagOf = (key: PropertyKey): string =>
  `--${String(key).replace(/[A-Z]/g, (big) => `-${big.toLowerCase()}`)}`

/**
 * Checks a runbook's options, and fills in defaults.
 * @throws InputError for an option that the runbook does not have, and for a wrong or missing value
 */
export function parseOptions(runbook: string, schema: z.ZodObject, input: unknown): unknown {
  const known = Object.keys(schema.shape)
  const unknown = Object.keys(Object(input)).filter((key) => !known.includes(key))
  if (unknown.length > 0) {
    throw new InputError(`${runbook} does not take ${unknown.map(flagOf).join(', ')}`, {
      next: known.length === 0 ? 'This runbook has no options' : `Its options: ${known.map(flagOf).join(', ')}`,
    })
  }
  const parsed = calling(() => schema.safeParse(input ?? {}))
  if (parsed.success) return parsed.data
  const { issues } = parsed.error
  const flags = issues.map(({ path: [key] }) => (key === undefined ? 'set of options' : flagOf(key)))
  throw new InputError(
    issues.map(({ message }, at) => `${runbook} needs a valid ${flags[at]}: ${message}`).join('\n'),
    {
      next: `Run the same command with a valid ${[...new Set(flags)].join(' and ')}`,
    },
  )
}
