import { z } from 'zod'

const known = new WeakMap<z.ZodType, z.ZodType>()

/**
 * A schema that parses several times as fast, with the same results and errors: for what a wait reads every second.
 * It is compiled at its first use, so that no command pays for that at its start.
 */
export function compiled<S extends z.ZodType>(schema: S): S {
  return known.getOrInsertComputed(schema, () => z.compile(schema)) as S
}
