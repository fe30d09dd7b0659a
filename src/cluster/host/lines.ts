/** The lines of a command's output that are not empty. null: the command failed. */
export const linesIn = (text: string | null): string[] => (text ?? '').split('\n').filter(Boolean)

/** Each line as its first word and the rest. */
export const pairsIn = (text: string | null): [string, string][] =>
  linesIn(text).map((line) => [line.replace(/ .*/s, ''), line.replace(/^[^ ]* ?/, '')])

/** Fields that come two by two, such as a path and its text. */
export const inTwos = (fields: readonly string[]): [string, string][] =>
  fields.flatMap((first, at) => (at % 2 === 0 ? [[first, fields[at + 1] ?? '']] : []))

/** The output of the prelude's `unit_states`. */
export const unitStatesIn = (text: string): Record<string, string> =>
  Object.fromEntries(pairsIn(text).map(([unit, state]) => [unit, state || 'unknown']))
