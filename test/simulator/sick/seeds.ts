/** `npx node test/simulator/sick/seeds.ts FROM [COUNT]` plays cases of the campaign. Without a count: one, with all that is said. */
import { caseOf } from './cases.ts'
import { playCase } from './judge.ts'

const say = (text: string) => process.stdout.write(`${text}\n`)
const short = (line: string): string => line.split('\n')[0].slice(0, 200)

const [from = 1, count] = process.argv.slice(2).map(Number)
const failed = new Map<string, number[]>()
for (let seed = from; seed < from + (count ?? 1); seed++) {
  const playing = playCase(await caseOf(seed), undefined, count === undefined ? say : undefined)
  const { broken, told } = await playing.catch((error: Error) => ({
    broken: { exception: error.message },
    told: error.stack.split('\n').slice(0, count === undefined ? undefined : 4),
  }))
  const properties = Object.keys(broken)
  if (count === undefined) say(`\nseed ${seed}: ${told.join('\n')}`)
  else if (properties.length > 0) say(`\nseed ${seed}: ${told.map(short).join('\n')}`)
  for (const property of properties) failed.set(property, [...(failed.get(property) ?? []), seed])
}
say(failed.size === 0 ? '\nEvery property held.' : '\nBroken, by seeds:')
for (const [property, seeds] of failed) say(`  ${property}: ${seeds.join(' ')}`)
if (failed.size > 0) process.exitCode = 1
