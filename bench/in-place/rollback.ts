/**
 * Times the rollback of a finished move beside that of another release (docs/measurements.md), on a real practice cluster that is on
 * flannel. The other release makes both moves, so both rollbacks start from the same place. Both run under the gate's probe.
 * Run it as root: npx node bench/in-place/rollback.ts LAB CLONE_OF_THE_OTHER_RELEASE
 */
import { existsSync, renameSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { duration } from '../../src/base/duration.ts'
import { find } from '../../src/lab/lab.ts'
import { operatorOf } from '../../test/lab/support/default-k3s/operator.ts'
import { buildProgramOf } from '../../test/support/earlier-release.ts'
import { addProbedPods } from '../gate/workload.ts'
import { noticed } from './judge.ts'
import { observe } from './observe.ts'
import { show } from './show.ts'

const [name, clone] = process.argv.slice(2)
if (clone === undefined) throw new Error('usage: node bench/in-place/rollback.ts LAB CLONE_OF_THE_OTHER_RELEASE')
const lab = find(name)
await Promise.all([buildProgramOf(clone), buildProgramOf(join(import.meta.dirname, '../..')), addProbedPods(lab)])
const other = await operatorOf(lab, resolve(clone, 'src/cli/main.js'))
if (!other.hasInventory()) await other.init({ podCidr: 'keep' })

for (const [whose, operator] of [
  ['this release', await operatorOf(lab)],
  ['the other release', other],
] as const) {
  // The other release can't read what this one has written.
  const runs = join(other.home, '.migrate')
  if (existsSync(runs)) renameSync(runs, `${runs}-${Date.now()}`)
  await other.must('run', '--yes')
  const figures = await observe(lab, () => operator.must('rollback', '--yes'))
  const problems = noticed(figures)
  console.log(`The rollback of ${whose}: ${duration(figures.tookMs)}\n${show(figures)}`)
  console.log(problems.length === 0 ? 'Nobody would have noticed it.\n' : `Noticed:\n${problems.join('\n')}\n`)
}
