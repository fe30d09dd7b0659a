import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { textOf } from '../../src/access/ssh/text.ts'
import { nodeFactsSchema } from '../../src/collect/families.ts'
import { hostile } from './support/cases.ts'
import { hostileText } from './support/hostile-text.ts'
import { framed, readAnswer, recorded, recordedSections } from './support/node-answer.ts'
import { cameOf } from './support/oracle.ts'

const read = (stdout: string) =>
  cameOf(async () => {
    const facts = await readAnswer(stdout)
    nodeFactsSchema.omit({ name: true, address: true }).parse(facts)
    return facts
  })

test('a recorded answer can be read', async () => {
  expect((await read(recorded))?.k3s.version).toBe('v1.21.3-rc1+k3s1')
})

const anyBytes = fc.oneof(
  hostileText.map((text) => Buffer.from(text)),
  fc.uint8Array({ maxLength: 20 }).map((list) => Buffer.from(list)),
)
type Edit = (bytes: Buffer) => Buffer
/** Cut, put in, put over, in another locale, giant. */
const edit: fc.Arbitrary<Edit> = fc.oneof(
  fc
    .double({ min: 0, max: 1, noNaN: true })
    .map((share) => (bytes: Buffer) => bytes.subarray(0, Math.floor(bytes.length * share))),
  fc
    .tuple(fc.double({ min: 0, max: 1, noNaN: true }), fc.nat(20), anyBytes)
    .map(([share, length, put]) => (bytes: Buffer) => {
      const at = Math.floor(bytes.length * share)
      return Buffer.concat([bytes.subarray(0, at), put, bytes.subarray(at + length)])
    }),
  anyBytes.map((put) => () => put),
  fc.constant((bytes: Buffer) => Buffer.concat(Array.from({ length: 20 }, () => bytes))),
  fc.constant(() => Buffer.from('bash: Warnung: setlocale: Kann LC_ALL nicht ändern\n', 'latin1')),
  fc.constant((bytes: Buffer) => Buffer.from(bytes.toString('utf8').replaceAll(/[0-9]/g, '٣'))),
)
const edited = fc
  .array(fc.tuple(fc.nat(recordedSections.length - 1), edit), { minLength: 1, maxLength: 3 })
  .map((edits) =>
    framed(
      recordedSections.map((section, index) => ({
        ...section,
        bytes: edits.reduce((bytes, [at, how]) => (at === index ? how(bytes) : bytes), section.bytes),
      })),
    ),
  )
const damaged = fc.oneof(
  { weight: 6, arbitrary: edited },
  {
    weight: 1,
    arbitrary: fc
      .tuple(fc.nat(recorded.length), fc.nat(50), anyBytes)
      .map(([at, length, put]) => recorded.slice(0, at) + textOf(put) + recorded.slice(at + length)),
  },
  {
    weight: 1,
    arbitrary: fc
      .array(fc.nat(recordedSections.length - 1), { minLength: 1, maxLength: 3 })
      .map((gone) => framed(recordedSections.filter((_, index) => !gone.includes(index)))),
  },
)

hostile('node answers: text', damaged, async (stdout) => {
  await read(stdout)
})
