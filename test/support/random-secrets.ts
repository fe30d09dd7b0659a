import * as fc from 'fast-check'

const text = (characters: string, minLength: number, maxLength: number) =>
  fc.string({ unit: fc.constantFrom(...characters), minLength, maxLength })

/** No list of names has it, and it does not look like a secret's. */
const name = text('bcdfghjlmnqrvwxz', 5, 9)

/** Its parts are long enough to be found nowhere by chance. */
const part = text('ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz23456789', 9, 9).map((word) => `Z${word}`)

export interface RandomSecret {
  /** What it stands under. */
  name: string
  value: string
  /** Another secret for the same name. */
  other: string
}

const secret = fc
  .tuple(part, fc.constantFrom('', '@', ':', '/', '=', '#', '?', '!', '+', '.', '-', '%40'), part)
  .map((parts) => parts.join(''))

export const randomSecrets = (count: number): fc.Arbitrary<RandomSecret[]> =>
  fc.noShrink(
    fc.noBias(
      fc.uniqueArray(fc.record({ name, value: secret, other: secret }), {
        minLength: count,
        maxLength: count,
        selector: (one) => one.name,
      }),
    ),
  )

/** The secrets of which the text has a part. */
export const partsIn = (text: string, secrets: readonly string[]): string[] =>
  secrets.filter((one) => [one.slice(0, 10), one.slice(-10)].some((piece) => text.includes(piece)))
