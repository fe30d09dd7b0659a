/**
 * Times the switch back beside that of another release (docs/measurements.md), on a real practice cluster that is on flannel. The other
 * release prepares a move, and switches there and back five times. This one takes its run over, and does the same.
 * No probe runs: on two cores its load makes each time vary by half, and the gate measures the gaps.
 * It leaves flannel carrying the pods, with Cilium beside it.
 * Run it as root: npx node bench/in-place/switch-back.ts LAB CLONE_OF_THE_OTHER_RELEASE
 */
import { join, resolve } from 'node:path'
import { exitCodes } from '../../src/base/errors.ts'
import { journalFile, readJournal } from '../../src/engine/journal.ts'
import { find } from '../../src/lab/lab.ts'
import { table } from '../../src/report/table.ts'
import { operatorOf } from '../../test/lab/support/default-k3s/operator.ts'
import { buildProgramOf } from '../../test/support/earlier-release.ts'
import { addProbedPods } from '../gate/workload.ts'
import { median } from '../support/side-by-side.ts'

const times = 5

const [name, clone] = process.argv.slice(2)
if (clone === undefined) throw new Error('usage: node bench/in-place/switch-back.ts LAB CLONE_OF_THE_OTHER_RELEASE')
const lab = find(name)
await Promise.all([buildProgramOf(clone), buildProgramOf(join(import.meta.dirname, '../..')), addProbedPods(lab)])
const other = await operatorOf(lab, resolve(clone, 'src/cli/main.js'))
if (!other.hasInventory()) await other.init({ podCidr: 'keep' })

await other.ends(exitCodes.stopped, ['run', '--until', 'proved', '--yes'])

const rows = [['in ms', 'until flannel carries the pods', 'median', 'the whole command', 'median']]
for (const [whose, operator] of [
  ['the other release', other],
  ['this release', await operatorOf(lab)],
] as const) {
  const [switchMs, commandMs]: [number[], number[]] = [[], []]
  while (commandMs.length < times) {
    await operator.ends(exitCodes.stopped, ['resume', '--until', 'switch', '--yes'])
    const beganMs = Date.now()
    await operator.must('rollback', '--to', 'before-switch', '--yes')
    commandMs.push(Date.now() - beganMs)
    const entries = await readJournal(journalFile(join(operator.newestRun() ?? '', 'journal.jsonl')))
    const back = entries.findLast((entry) => entry.kind === 'noted' && entry.key.startsWith('switched back'))
    switchMs.push(Date.parse(back?.time ?? '') - beganMs)
  }
  rows.push([whose, ...[switchMs, commandMs].flatMap((all) => [all.join(' '), `${median(all)}`])])
}
console.log(table(rows, 160).join('\n'))
