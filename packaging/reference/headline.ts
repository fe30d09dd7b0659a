/** The README's figures. They cover every given run of the gate whose probe watched a move, and a failure has a row of its own. */
import type { Part, Result } from '../../bench/gate/result.ts'
import { counted } from '../../src/report/table.ts'
import { combinedParts } from './combined-parts.ts'
import { clusterOf, hasEvents, hasPassed, isUsual, isWhole, outOf, seconds } from './gate.ts'
import { table } from './markdown.ts'

interface Subject {
  title: string
  isOf(result: Result): boolean
  has(part: Part): boolean
}

const isMove = ({ stages }: Part): boolean => stages.includes('move')

const subjects: readonly Subject[] = [
  { title: 'the move', isOf: isWhole, has: isMove },
  { title: 'the move, while nodes join, K3s restarts and pods roll out', isOf: hasEvents, has: () => true },
  {
    title: '[later changes to Cilium](docs/values.md#stages), such as replacing kube-proxy',
    isOf: isWhole,
    has: (part) => part.stages.length > 0 && !isMove(part),
  },
  { title: 'the rollback to flannel after these changes', isOf: isWhole, has: ({ id }) => id === 'rollback' },
]

function figureCells(parts: readonly Part[]): string[] {
  const watched = parts.filter(({ figures }) => figures.longestGapMs !== undefined)
  const [all] = combinedParts(watched.map((part) => ({ ...part, title: '' })))
  if (all === undefined) return ['not measured', '', '']
  const { longestGapMs, controlGapMs, ended, openConnections } = all.figures
  return [seconds(longestGapMs, 2), seconds(controlGapMs, 2), outOf(ended?.length, openConnections)]
}

function rowsOf({ title, isOf, has }: Subject, results: readonly Result[]): string[][] {
  const runs = results
    .filter(isOf)
    .map((result) => ({ result, parts: result.parts.filter(has) }))
    .filter(({ parts }) => parts.length > 0)
  const passed = runs.filter(({ parts }) => parts.every(hasPassed))
  const failures = runs
    .filter((run) => !passed.includes(run))
    .map(({ result, parts }) => [clusterOf(result), '[**failed**](docs/status.md#slow-tests)', ...figureCells(parts)])
  const passes = [`${passed.length} passed`, ...figureCells(passed.flatMap(({ parts }) => parts))]
  return [
    ...(passed.length === 0 ? [] : [[title, ...passes]]),
    ...failures.map(([which, ...cells], at) => [
      `${at === 0 && passed.length === 0 ? title : 'the same'}, on ${which}`,
      ...cells,
    ]),
  ]
}

export function headline(results: readonly Result[]): string {
  const runs = results.filter((one) => (isWhole(one) && !isUsual(one)) || hasEvents(one))
  if (runs.length === 0) return '[The gate](docs/measurements.md#the-gate) has not run with this minor release.\n'
  const head = [
    'what',
    'last runs',
    "longest gap in the pods' traffic, s",
    "for comparison, the gap in the nodes' own traffic, s",
    'open connections ended',
  ]
  return [
    `[The gate](docs/measurements.md#the-gate), the test of each release, moves a cluster while it tries connections five times a second. The table covers this minor release's last run on each kind of cluster, [${counted(runs.length, 'run')}](bench/gate/results) in all.\n`,
    table(
      head,
      subjects.flatMap((subject) => rowsOf(subject, runs)),
    ),
  ].join('\n')
}
