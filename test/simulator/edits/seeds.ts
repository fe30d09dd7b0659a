/** `npx node test/simulator/edits/seeds.ts 7` tells one story. With `1 500`, it names those that fail. */
import { storyOf } from './story.ts'

const [from = 1, to = from] = process.argv.slice(2).map(Number)
const count = { stories: 0, failed: 0, stoppedForAnEdit: 0, tooLateToSee: 0 }
for (let seed = from; seed <= to; seed++) {
  const { told, faults } = await storyOf(seed)
  count.stories += 1
  count.failed += Math.min(faults.length, 1)
  count.stoppedForAnEdit += Number(told.some((line) => line.includes('migrate resume: 3')))
  count.tooLateToSee += Number(told.some((line) => line.includes('too late to see')))
  if (from === to || faults.length > 0)
    console.log([`seed ${seed}: ${faults.join('; ') || 'fine'}`, ...told].join('\n  '))
}
console.log(count)
process.exitCode = Math.min(count.failed, 1)
