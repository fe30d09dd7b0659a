/** The README's figures. They cover every given run of the gate that watched a move, and a failure has a row of its own. */
import type { Part, Result } from '../../bench/gate/result.ts'
import { counted } from '../../src/report/table.ts'
import { isOfMinor } from '../../test/slow/record.ts'
import { combinedParts } from './combined-parts.ts'
import { clusterOf, hasPassed, isUsual, isWhole, measuredWith, outOf, seconds } from './gate.ts'
import { table } from './markdown.ts'

interface Subject {
  title: string
  has(part: Part): boolean
}

const isMove = ({ stages }: Part): boolean => stages.includes('move')

const subjects: readonly Subject[] = [
  { title: 'the move', has: isMove },
  {
    title: '[later changes to Cilium](docs/values.md#stages), such as replacing kube-proxy',
    has: (part) => part.stages.length > 0 && !isMove(part),
  },
  { title: 'the rollback to flannel after these changes', has: ({ id }) => id === 'rollback' },
]

function figureCells(parts: readonly Part[]): string[] {
  const watched = parts.filter(({ figures }) => figures.longestGapMs !== undefined)
  const [all] = combinedParts(watched.map((part) => ({ ...part, title: '' })))
  if (all === undefined) return ['not measured', '', '']
  const { longestGapMs, controlGapMs, ended, openConnections } = all.figures
  return [seconds(longestGapMs, 2), seconds(controlGapMs, 2), outOf(ended?.length, openConnections)]
}

function rowsOf({ title, has }: Subject, results: readonly Result[]): string[][] {
  const runs = results
    .map((result) => ({ result, parts: result.parts.filter(has) }))
    .filter(({ parts }) => parts.length > 0)
  const passed = runs.filter(({ parts }) => parts.every(hasPassed))
  const failures = runs
    .filter((run) => !passed.includes(run))
    .map(({ result, parts }) => [
      clusterOf(result),
      '[**failed**](docs/reference/test-results.md#slow-tests)',
      ...figureCells(parts),
    ])
  const passes = [`${passed.length} passed`, ...figureCells(passed.flatMap(({ parts }) => parts))]
  return [
    ...(passed.length === 0 ? [] : [[title, ...passes]]),
    ...failures.map(([which, ...cells], at) => [
      `${at === 0 && passed.length === 0 ? title : 'the same'}, on ${which}`,
      ...cells,
    ]),
  ]
}

function ofProbe(runs: readonly Result[]): string {
  const head = [
    'what',
    'last runs',
    "longest gap in the pods' traffic, s",
    "for comparison, the gap in the nodes' own traffic, s",
    'open connections ended',
  ]
  return [
    `[The gate](docs/reference/gate.md) moves a cluster while it tries connections five times a second. The table covers the last run on each kind of cluster, [${counted(runs.length, 'run')}](bench/gate/results) in all. The gaps leave out [a LoadBalancer address that moves to or from a pool](docs/reference/gate.md#to-a-pool).\n`,
    table(
      head,
      subjects.flatMap((subject) => rowsOf(subject, runs)),
    ),
  ].join('\n')
}

function ofShop(runs: readonly Result[]): string {
  const rows = subjects.flatMap(({ title, has }) => {
    const parts = runs.flatMap((run) => run.parts.filter(has))
    const seen = parts.flatMap(({ figures }) => figures.shop ?? [])
    if (parts.length === 0) return []
    const longest = (['httpMs', 'sqlMs', 'volumeMs'] as const).map((key) =>
      seen.length === 0 ? '' : seconds(Math.max(...seen.map((one) => one[key])), 1),
    )
    const ended = seen.reduce((sum, { pooledEnded }) => sum + pooledEnded, 0)
    return [[title, parts.every(hasPassed) ? 'passed' : '**failed**', ...longest, `${ended}`]]
  })
  const head = ['what', 'last run', 'HTTP, s', 'new SQL connections, s', 'volume, s', 'open SQL connections ended']
  return [
    'These are the longest times without a success for the clients of an application on [the usual cluster](docs/reference/gate.md#the-usual-cluster). They include the pause between two tries: half a second for SQL, and a second for the volume.\n',
    table(head, rows),
  ].join('\n')
}

/** @param version the present release of `migrate` */
export function headline(results: readonly Result[], version: string): string {
  const probed = results.filter((one) => isWhole(one) && !isUsual(one))
  const usual = results.filter(isUsual)
  if (probed.length + usual.length === 0) return '[The gate](docs/reference/gate.md) has measured no move.\n'
  const isOld = results.every((one) => !isOfMinor(version, one))
  return [
    `These figures were measured with ${measuredWith([...probed, ...usual])}.${isOld ? ' They were not measured again with this release.' : ''}\n`,
    ...(probed.length > 0 ? [ofProbe(probed)] : []),
    ...(usual.length > 0 ? [ofShop(usual)] : []),
  ].join('\n')
}
