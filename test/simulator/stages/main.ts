/** `npx node test/simulator/stages/main.ts FROM [COUNT]` plays seeds, and tells the story of each that goes wrong. */
import { playSeed, prepareStarts } from './seeds.ts'

const say = (text: string) => process.stdout.write(`${text}\n`)
const [from = 1, count = 1] = process.argv.slice(2).map(Number)
const starts = await prepareStarts()
const [failed, befell] = [[] as number[], new Map<string, number>()]
let judged = 0
for (let seed = from; seed < from + count; seed++) {
  const played = await playSeed(starts, seed).catch((error: Error) => ({ told: [], wrong: [error.stack], judged: 0 }))
  judged += played.judged
  for (const line of played.told) {
    const [, event] = /^ {2}\w+ (reboots|dies|joins|leaves|is killed)$/.exec(line) ?? []
    if (event) befell.set(event, (befell.get(event) ?? 0) + 1)
  }
  if (played.wrong.length > 0) failed.push(seed)
  if (played.wrong.length > 0 || count === 1) say(`\nseed ${seed}: ${[...played.told, ...played.wrong].join('\n')}`)
}
say(
  `\n${count} seeds. ${judged} commands ended with 0. ${[...befell].map(([event, times]) => `${event}: ${times}`).join(', ')}`,
)
say(failed.length === 0 ? 'Every claim held.' : `Wrong: ${failed.join(' ')}`)
if (failed.length > 0) process.exitCode = 1
