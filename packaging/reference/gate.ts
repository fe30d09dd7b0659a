/** What follows from the gate's results: the manual's tables, and the product's word "tested". */
import type { Part, PartFigures, Result } from '../../bench/gate/result.ts'
import type { Proof } from '../../src/cluster/cilium/tested.ts'
import { combinedParts } from './combined-parts.ts'
import { code, table } from './markdown.ts'

const hasPassed = ({ problems }: Part): boolean => problems.length === 0

const networkOf = ({ cluster: { backend, isDualStack } }: Result): string[] => [
  ...(backend === 'vxlan' ? [] : [backend]),
  ...(isDualStack ? ['dual-stack'] : []),
]

/** The others have no rollback, and prove no stage: a move with events, or the day after one. */
const isWhole = ({ seed, dayAfter }: Result): boolean => seed === undefined && dayAfter === undefined

/** A stage is tested if each part that ran it has passed, and the rollback. */
function testedStages({ parts }: Result): string[] {
  const stages = [...new Set(parts.flatMap((part) => part.stages))]
  const isRolledBack = parts.some((part) => part.id === 'rollback' && hasPassed(part))
  return stages.filter((id) => isRolledBack && parts.filter((part) => part.stages.includes(id)).every(hasPassed))
}

export const proofsOf = (results: readonly Result[]): Proof[] =>
  results
    .filter(isWhole)
    .map((one) => ({ cilium: one.builds.cilium, network: networkOf(one), stages: testedStages(one) }))

const seconds = (ms: number | undefined, digits: number): string =>
  ms === undefined ? '' : (ms / 1000).toFixed(digits)
const outOf = (some: number | undefined, all: number | undefined): string =>
  some === undefined || all === undefined ? '' : `${some.toLocaleString('en')} of ${all.toLocaleString('en')}`

const releasesOf = ({ builds }: Result): string => `K3s ${builds.k3s.split(' ')[0]} and Cilium ${builds.cilium}`
const clusterOf = ({ cluster: { backend, isDualStack, servers }, oldIptables }: Result): string =>
  `${servers === 1 ? 'a server and an agent' : `${servers} servers`}, ${backend}, ${isDualStack ? 'dual-stack' : 'IPv4'}${oldIptables ? `, iptables 1.8.7 (${oldIptables.join(', ')})` : ''}`
const originOf = ({ builds }: Result): string => (builds.areDownloaded ? 'as released' : 'own builds')

export const triedTable = (results: readonly Result[]): string =>
  table(
    ['releases', 'cluster', 'commit', 'the gate', 'tested stages'],
    results
      .filter(isWhole)
      .map((one) => [
        `${releasesOf(one)}, ${originOf(one)}`,
        clusterOf(one),
        one.commit,
        one.passed ? 'passed' : '**failed**',
        testedStages(one).map(code).join(', ') || 'nothing',
      ]),
  )

const probeHead = [
  'part',
  'min',
  'longest gap, s',
  'control path, s',
  'open connections ended',
  'forbidden, got through',
]

const probeCells = (part: Part): string[] => {
  const { longestGapMs, controlGapMs, ended, openConnections, forbiddenThrough, forbiddenAttempts } = part.figures
  return [
    `${part.title}${hasPassed(part) ? '' : ': **failed**'}`,
    (part.tookMs / 60_000).toFixed(1),
    seconds(longestGapMs, 2),
    seconds(controlGapMs, 2),
    outOf(ended?.length, openConnections),
    outOf(forbiddenThrough, forbiddenAttempts),
  ]
}

/** Those that the probe has watched, and all that failed. */
const shownParts = ({ parts }: Result): Part[] =>
  parts.filter((part) => part.figures.longestGapMs !== undefined || !hasPassed(part))

const totalOf = (parts: readonly Part[], key: 'knocks' | 'knocksThrough' | 'frames' | 'framesWithPayload'): number =>
  parts.reduce((sum, { figures }) => sum + (figures[key] ?? 0), 0)

/** By backend, because only some encrypt. */
const wireSentences = (results: readonly Result[]): string[] =>
  [...Map.groupBy(results, ({ cluster }) => cluster.backend)].flatMap(([backend, runs]) => {
    const parts = runs.flatMap((run) => run.parts)
    const frames = outOf(totalOf(parts, 'framesWithPayload'), totalOf(parts, 'frames'))
    return totalOf(parts, 'frames') > 0
      ? [`With ${backend}, ${frames} frames between the nodes showed the pods' payload.`]
      : []
  })

/** One table for all runs, which docs/versions.md lists. */
function figuresOf(results: readonly Result[]): string {
  const parts = results.flatMap((result) => result.parts)
  const rows = combinedParts(results.flatMap(shownParts)).map((part) => [
    ...probeCells(part),
    seconds(part.figures.longestOpenNewPodMs, 1),
    outOf(part.figures.cellsDiffering, part.figures.cells),
  ])
  const machines = new Set(
    results.map(({ machine }) => `Linux ${machine.linux.split('-')[0]} with ${machine.cores} cores`),
  )
  const minutes = Math.round(Math.max(...results.map(({ tookMs }) => tookMs)) / 60_000)
  const knocks = outOf(totalOf(parts, 'knocksThrough'), totalOf(parts, 'knocks'))
  const closedPorts =
    totalOf(parts, 'knocks') > 0
      ? [`At closed ports, ${knocks} knocks got through that the inventory had not accepted.`]
      : []
  return [
    `The table combines [the runs of the gate](versions.md#tested), which took up to ${minutes} minutes on ${[...machines].join(', or ')}. It has the longest time of any run, and the sum of each count. [\`bench/gate/results/\`](../bench/gate/results) has each run's own figures.\n`,
    table([...probeHead, 'new pod open, s', 'cells that differ'], rows),
    `${[...closedPorts, ...wireSentences(results)].join(' ')}\n`,
  ].join('\n')
}

function eventsTable(results: readonly Result[]): string {
  const head = [
    'seed',
    'cluster',
    'commit',
    'stops',
    'longest gap, s',
    'open connections ended',
    'rollouts',
    'requests lost',
  ]
  const rows = results.map((one) => {
    const { stops, longestGapMs, ended, openConnections, rollouts, requests, requestsLost } =
      one.parts.at(-1)?.figures ?? {}
    return [
      `${one.seed}${one.passed ? '' : ': **failed**'}`,
      `${releasesOf(one)}, ${one.cluster.backend}${one.cluster.servers > 1 ? `, ${one.cluster.servers} servers` : ''}`,
      one.commit,
      `${stops ?? ''}`,
      seconds(longestGapMs, 2),
      outOf(ended?.length, openConnections),
      `${rollouts ?? ''}`,
      outOf(requestsLost, requests),
    ]
  })
  return rows.length === 0 ? '' : `**With events:**\n\n${table(head, rows)}`
}

function dayAfterTable(result: Result): string[] {
  const { dayAfter, parts, commit } = result
  if (dayAfter === undefined) return []
  const { movedPods, backAfterMs }: PartFigures = Object.assign({}, ...parts.map(({ figures }) => figures))
  const way = dayAfter.services === 'kube-proxy' ? 'beside' : 'without'
  const upgraded = movedPods === undefined ? '' : ` under ${movedPods} moved pods`
  const back = backAfterMs === undefined ? '' : ` All pods were ready ${seconds(backAfterMs, 0)} s after the power cut.`
  return [
    `**The day after, ${way} kube-proxy:** ${releasesOf(result)}, upgraded to ${dayAfter.nextCilium}${upgraded}, ${originOf(result)}. Commit ${commit}.${back}\n`,
    table(probeHead, shownParts(result).map(probeCells)),
  ]
}

export const figureTables = (results: readonly Result[]): string =>
  [
    ...(results.some(isWhole) ? [figuresOf(results.filter(isWhole))] : []),
    eventsTable(results.filter(({ seed }) => seed !== undefined)),
    ...results.flatMap(dayAfterTable),
  ].join('\n')

const ofMove = ({ parts }: Result): Part[] => parts.filter(({ stages }) => stages.includes('move'))

/** For the README: the longest gap of the move in place, in the whole runs in which the move has passed. */
export function headline(results: readonly Result[]): string {
  const moved = results.filter((one) => isWhole(one) && ofMove(one).length > 0 && ofMove(one).every(hasPassed))
  const [worst] = moved
    .flatMap((result) =>
      ofMove(result).map(({ figures }) => ({
        result,
        gapMs: figures.longestGapMs ?? 0,
        controlMs: figures.controlGapMs,
      })),
    )
    .toSorted((a, b) => b.gapMs - a.gapMs)
  if (worst === undefined) return 'No move has passed the gate.\n'
  const { result, gapMs, controlMs = 0 } = worst
  const failed = result.passed ? '' : ' Later parts of that run failed.'
  return `With ${releasesOf(result)} (${originOf(result)}), the move lost no open connection. The longest gap in the pods' traffic was ${seconds(gapMs, 2)} s, against ${seconds(controlMs, 2)} s between the nodes themselves, whose traffic the move does not touch.${failed}\n`
}
