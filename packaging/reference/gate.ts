/** What follows from the gate's results: the manual's tables, and the product's word "tested". */
import type { Part, Result } from '../../bench/gate/result.ts'
import type { Proof } from '../../src/cluster/cilium/tested.ts'
import { code, table } from './markdown.ts'

const hasPassed = ({ problems }: Part): boolean => problems.length === 0

const networkOf = ({ cluster: { backend, isDualStack } }: Result): string[] => [
  ...(backend === 'vxlan' ? [] : [backend]),
  ...(isDualStack ? ['dual-stack'] : []),
]

/** The others have only a move, with events. */
const isWhole = ({ seed }: Result): boolean => seed === undefined

/** A stage is proved if each part that ran it has passed, and the way back. */
function provedStages({ parts }: Result): string[] {
  const stages = [...new Set(parts.flatMap((part) => part.stages))]
  const isWayBackProved = parts.some((part) => part.id === 'rollback' && hasPassed(part))
  return stages.filter((id) => isWayBackProved && parts.filter((part) => part.stages.includes(id)).every(hasPassed))
}

export const proofsOf = (results: readonly Result[]): Proof[] =>
  results
    .filter(isWhole)
    .map((one) => ({ cilium: one.builds.cilium, network: networkOf(one), stages: provedStages(one) }))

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
        provedStages(one).map(code).join(', ') || 'nothing',
      ]),
  )

function figuresOf(result: Result): string {
  const { parts, machine, commit, tookMs } = result
  const head = ['part', 'min', 'longest gap, s', 'control path, s', 'open connections ended', 'forbidden, got through']
  const rows = parts.flatMap((part) => {
    const { longestGapMs, controlGapMs, ended, openConnections, ...more } = part.figures
    if (longestGapMs === undefined && hasPassed(part)) return []
    return [
      [
        `${part.title}${hasPassed(part) ? '' : ': **failed**'}`,
        (part.tookMs / 60_000).toFixed(1),
        seconds(longestGapMs, 2),
        seconds(controlGapMs, 2),
        outOf(ended?.length, openConnections),
        outOf(more.forbiddenThrough, more.forbiddenAttempts),
        seconds(more.longestOpenNewPodMs, 1),
        outOf(more.cellsDiffering, more.cells),
      ],
    ]
  })
  const wire = parts.map(({ figures }) => outOf(figures.framesWithPayload, figures.frames)).find(Boolean)
  const total = (key: 'knocks' | 'knocksThrough') => parts.reduce((sum, { figures }) => sum + (figures[key] ?? 0), 0)
  const knocks = outOf(total('knocksThrough'), total('knocks'))
  return [
    `**${releasesOf(result)}**, ${originOf(result)}: ${clusterOf(result)}. Commit ${commit}, on Linux ${machine.linux.split('-')[0]} with ${machine.cores} cores, in ${Math.round(tookMs / 60_000)} minutes.\n`,
    table([...head, 'new pod open, s', 'cells that differ'], rows),
    ...(total('knocks') > 0 ? [`At closed ports, ${knocks} knocks got through unaccepted.\n`] : []),
    ...(wire ? [`Between the nodes, ${wire} frames showed the pods' payload.\n`] : []),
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

export const figureTables = (results: readonly Result[]): string =>
  [...results.filter(isWhole).map(figuresOf), eventsTable(results.filter((one) => !isWhole(one)))].join('\n')

const ofMove = ({ parts }: Result): Part[] => parts.filter(({ stages }) => stages.includes('move'))

/** For the README: the move in place, of the first run in which its parts have passed. */
export function headline(results: readonly Result[]): string {
  const result = results.find((one) => ofMove(one).length > 0 && ofMove(one).every(hasPassed))
  if (result === undefined) return 'No move has passed the gate.\n'
  const figures = ofMove(result).map((part) => part.figures)
  const gapMs = Math.max(...figures.map(({ longestGapMs = 0 }) => longestGapMs))
  const controlMs = Math.max(...figures.map(({ controlGapMs = 0 }) => controlGapMs))
  const failed = result.passed ? '' : ' Later parts of that run failed.'
  return `With ${releasesOf(result)} (${originOf(result)}), the move lost no open connection. The longest gap in the pods' traffic was ${seconds(gapMs, 2)} s, against ${seconds(controlMs, 2)} s between the nodes themselves, whose traffic the move does not touch.${failed}\n`
}
