/** `npx node test/simulator/sick/seeds.ts FROM [COUNT]` plays cases of the campaign. Without a count: one, with all that is said. */
import { caseOf } from './cases.ts'
import { playCase } from './judge.ts'

const say = (text: string) => process.stdout.write(`${text}\n`)

const [from = 1, count] = process.argv.slice(2).map(Number)
const failed = new Map<string, number[]>()
for (let seed = from; seed < from + (count ?? 1); seed++) {
  const { broken, told } = await playCase(await caseOf(seed), undefined, count === undefined ? say : undefined)
  const properties = Object.keys(broken)
  if (count === undefined || properties.length > 0) say(`\nseed ${seed}: ${told.join('\n')}`)
  for (const property of properties) failed.set(property, [...(failed.get(property) ?? []), seed])
}
say(failed.size === 0 ? '\nEvery property held.' : '\nBroken, by seeds:')
for (const [property, seeds] of failed) say(`  ${property}: ${seeds.join(' ')}`)
if (failed.size > 0) process.exitCode = 1
