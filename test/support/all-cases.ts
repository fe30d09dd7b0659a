/** A costly test tries a sample of its seeds and variants, with one of each kind. With ALL_CASES=1 it tries them all. */
const wantsAll = process.env.ALL_CASES === '1'

export const sampleOrAll = <T>(sample: T, all: T): T => (wantsAll ? all : sample)

/** Rows of a table that vary one which always runs. */
export const variants = <const T>(...rows: T[]): T[] => sampleOrAll([], rows)

/**
 * The seeds of a campaign. NAME_SEEDS says how many, and NAME_FROM names the first.
 * @param count how many there are with ALL_CASES=1
 */
export function seedsOf(name: string, sample: number[], count: number): number[] {
  const [length, first] = [process.env[`${name}_SEEDS`], process.env[`${name}_FROM`]]
  if (!wantsAll && length === undefined && first === undefined) return sample
  return Array.from({ length: Number(length ?? count) }, (_, at) => Number(first ?? 1) + at)
}
