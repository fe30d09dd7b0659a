/** Up to 0.29, plans hid only the Helm values that looked like secrets, and a mark had the beginning of its value's digest. */
import { sha256 } from '../../engine/json.ts'

export const formerMark = (value: string | number): string => `*** ${sha256(JSON.stringify(value)).slice(0, 6)}`

export const isFormerMark = (text: string): boolean => /^\*{3} [0-9a-f]{6}$/.test(text)

/** By place, the values and marks that such a plan has. Its run goes on writing them so, or it would take them for changed. */
export type Spellings = ReadonlyMap<string, ReadonlySet<string | number>>
