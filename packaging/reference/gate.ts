/** What follows from the gate's results: the manual's tables, and the product's word "tested". */
import semver from 'semver'
import type { Part, PartFigures, Result } from '../../bench/gate/result.ts'
import type { Form, Proof } from '../../src/cluster/cilium/tested.ts'
import { counted } from '../../src/report/table.ts'
import { type Builds, buildName, buildsName, versionOf } from '../../test/slow/builds.ts'
import { isOfMinor } from '../../test/slow/record.ts'
import { combinedParts } from './combined-parts.ts'
import { code, table } from './markdown.ts'

export const hasPassed = ({ problems }: Part): boolean => problems.length === 0

const networkOf = ({ cluster: { backend, isDualStack } }: Result): string[] => [
  ...(backend === 'vxlan' ? [] : [backend]),
  ...(isDualStack ? ['dual-stack'] : []),
]

/** The day after a move has no rollback, and proves no stage. */
export const isWhole = ({ dayAfter }: Result): boolean => dayAfter === undefined

/** Its judges are applications, and not the probe. */
export const isUsual = ({ destination }: Result): boolean => destination?.name === 'usual'

/** The plan calls tested only what the present minor release has passed. */
export const ofMinor = (version: string, results: readonly Result[]): Result[] =>
  results.filter((one) => isOfMinor(version, one))

export const newestRelease = (results: readonly Result[]): string =>
  semver.rsort(results.map(({ release }) => release))[0] ?? '0.0.0'

/** A stage is tested if each part that ran it has passed, and the rollback. */
function testedStages({ parts }: Result): string[] {
  const stages = [...new Set(parts.flatMap((part) => part.stages))]
  const isRolledBack = parts.some((part) => part.id === 'rollback' && hasPassed(part))
  return stages.filter((id) => isRolledBack && parts.filter((part) => part.stages.includes(id)).every(hasPassed))
}

export const proofOn = (builds: Builds): Pick<Proof, 'k3s' | 'cilium' | 'builds'> => ({
  k3s: versionOf(builds.k3s),
  cilium: versionOf(builds.cilium),
  builds: buildsName(builds),
})

const formsOf = ({ destination, parts }: Result): Form[] => [
  ...(parts.some(({ figures }) => figures.balancesInPods) ? (['balances-in-pods'] as const) : []),
  ...(destination ? ([destination.name === 'usual' ? 'from-metallb' : 'from-servicelb'] as const) : []),
]

export const proofsOf = (results: readonly Result[]): Proof[] =>
  results.filter(isWhole).map((one) => ({
    ...proofOn(one.builds),
    servers: one.cluster.servers,
    network: networkOf(one),
    stages: testedStages(one),
    forms: formsOf(one),
  }))

export const seconds = (ms: number | undefined, digits: number): string =>
  ms === undefined ? '' : (ms / 1000).toFixed(digits)
export const outOf = (some: number | undefined, all: number | undefined): string =>
  some === undefined || all === undefined ? '' : `${some.toLocaleString('en')} of ${all.toLocaleString('en')}`

const releasesOf = ({ builds }: Result): string => buildsName(builds)

const distinct = (texts: readonly string[]): string[] => [...new Set(texts)]

const allReleases = (results: readonly Result[]): string => distinct(results.map(releasesOf)).join('; or ')

/** `` `migrate` 0.29.3 on K3s … and Cilium … `` */
export const measuredWith = (results: readonly Result[]): string =>
  `\`migrate\` ${distinct(results.map(({ release }) => release)).join(' or ')} on ${allReleases(results)}`

const machinesOf = (results: readonly Result[]): string =>
  distinct(results.map(({ machine }) => `${machine.cores} cores and Linux ${machine.linux.split('-')[0]}`)).join(
    ', or ',
  )

const destinationWords = {
  usual: 'the usual add-ons, from MetalLB to a pool',
  'from-servicelb': 'from ServiceLB to a pool',
}

export function clusterOf({ cluster: { backend, isDualStack, servers }, destination }: Result): string {
  const end = destination ? [destinationWords[destination.name]] : []
  return [counted(servers, 'server'), backend, ...(isDualStack ? ['dual-stack'] : []), ...end].join(', ')
}

/** A table for each pair of builds, which follow the `lead`. */
const byReleases = (lead: string, results: readonly Result[], tableOf: (same: readonly Result[]) => string): string[] =>
  [...Map.groupBy(results, releasesOf)].flatMap(([releases, same]) => [`${lead} ${releases}:\n`, tableOf(same)])

const workloadOf = ({ workload }: Result): string =>
  workload
    ? `, with ${workload.pods} pods, ${workload.policies} policies, and a new pod every ${seconds(workload.newPodEveryMs, 0)} s`
    : ''

export function triedTable(results: readonly Result[]): string {
  const whole = results.filter(isWhole)
  const stages = distinct(whole.toSorted((a, b) => b.parts.length - a.parts.length).flatMap(testedStages))
  const row = (one: Result): string[] => {
    const lacking = stages.filter((id) => !testedStages(one).includes(id))
    const tested = lacking.length === 0 ? 'all' : `all but ${lacking.map(code).join(', ')}`
    const result = one.passed ? 'passed' : '**failed**'
    return [
      clusterOf(one) + workloadOf(one),
      `${one.release} (${one.commit})`,
      result,
      lacking.length === stages.length ? 'none' : tested,
    ]
  }
  return [
    `The gate runs the stages ${stages.map(code).join(', ')}.\n`,
    ...byReleases('On', whole, (same) =>
      table(['cluster', 'release of `migrate`', 'result', 'tested stages'], same.map(row)),
    ),
  ].join('\n')
}

const probeHead = [
  'part',
  'took, min',
  'longest gap, s',
  'control path in that run, s',
  'open connections ended',
  'forbidden attempts that got through',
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

/** Only WireGuard hides the payload. On the other networks, the count only shows that the capture works. */
function wireSentences(results: readonly Result[]): string[] {
  const parts = results.filter(({ cluster }) => cluster.backend === 'wireguard-native').flatMap((run) => run.parts)
  const frames = outOf(totalOf(parts, 'framesWithPayload'), totalOf(parts, 'frames'))
  return totalOf(parts, 'frames') > 0 ? [`With WireGuard, ${frames} frames showed the pods' payload.`] : []
}

const connectivitySentences = (result: Result): string[] =>
  result.parts.flatMap((part) => {
    if (part.figures.connectivity === undefined) return []
    const { ran, leftOut } = part.figures.connectivity
    const others = Object.values(leftOut)
      .flat()
      .filter((name) => !name.includes('/'))
    return `On ${clusterOf(result)}, with Cilium ${buildName(result.builds.cilium)}, \`cilium connectivity test\` ran ${outOf(ran.length, ran.length + others.length)} tests. ${hasPassed(part) ? 'All passed, and so did `cilium status`' : 'They or `cilium status` **failed**'}.`
  })

/** One table for all runs. */
function figuresOf(results: readonly Result[]): string {
  const parts = results.flatMap((result) => result.parts)
  const rows = combinedParts(results.flatMap(shownParts)).map((part) => [
    ...probeCells(part),
    seconds(part.figures.longestOpenNewPodMs, 1),
    outOf(part.figures.cellsDiffering, part.figures.cells),
    `${part.figures.cellsUnnamed ?? ''}`,
  ])
  const minutes = Math.round(Math.max(...results.map(({ tookMs }) => tookMs)) / 60_000)
  const knocks = outOf(totalOf(parts, 'knocksThrough'), totalOf(parts, 'knocks'))
  const closedPorts =
    totalOf(parts, 'knocks') > 0 ? [`At the ports that had to stay closed, ${knocks} attempts got through.`] : []
  return [
    `The table combines [${counted(results.length, 'run')}](../../bench/gate/results) of up to ${minutes} minutes each, on ${machinesOf(results)}. They used ${allReleases(results)}. Counts are sums over all runs. Each time is the longest of any run, except that the control path comes from the run with the longest gap.\n`,
    table([...probeHead, 'new pod unprotected, s', 'cells that differ from flannel', 'of these, unannounced'], rows),
    `${[...closedPorts, ...wireSentences(results), ...results.flatMap(connectivitySentences)].join(' ')}\n`,
  ].join('\n')
}

/** A row for each run, over all its parts. */
function dayAfterTable(results: readonly Result[]): string {
  const rows = results.flatMap((result) => {
    const { dayAfter, parts } = result
    const { movedPods, backAfterMs }: PartFigures = Object.assign({}, ...parts.map(({ figures }) => figures))
    const title = `to ${dayAfter && buildName(dayAfter.nextCilium)}, by ${dayAfter?.hasFlux ? 'Flux' : 'helm'}`
    return combinedParts(shownParts(result).map((part) => ({ ...part, title }))).map((all) => [
      // The longest part's time says nothing of the whole.
      ...probeCells(all).toSpliced(1, 1),
      `${movedPods ?? ''}`,
      seconds(backAfterMs, 0),
    ])
  })
  return table(['upgrade', ...probeHead.slice(2), 'moved pods', 'all pods ready after the power cut, s'], rows)
}

/** A row for each run, and what the runs left out. */
function destinationTable(results: readonly Result[]): string {
  const head = [
    'cluster',
    "restarts of all of Cilium's agents",
    'the stages, s',
    'the commit, s',
    'open connections ended in the stages',
    'longest announced gap at a LoadBalancer address, s',
  ]
  const rows = results.map((result) => {
    const { stages, parts, passed } = result
    const gaps = parts.flatMap(({ figures }) => figures.addressGapMs ?? [])
    return [
      `${clusterOf(result)}${passed ? '' : ': **failed**'}`,
      ...[stages?.restartsOfAllAgents, stages?.seconds, stages?.commitSeconds, stages?.ended.length].map(
        (one) => `${one ?? ''}`,
      ),
      gaps.length === 0 ? '' : seconds(Math.max(...gaps), 1),
    ]
  })
  const leftOut = distinct(results.flatMap(({ destination }) => destination?.leftOut ?? []))
  return `${table(head, rows)}\nThese runs left out ${new Intl.ListFormat('en').format(leftOut)}.\n`
}

function usualTable(results: readonly Result[]): string {
  const head = ['part', 'took, min', 'HTTP, s', 'SQL, new connections, s', 'SQL, open connection, s', 'volume, s']
  const rows = results.flatMap(({ parts }) =>
    parts.flatMap((part) => {
      const { shop, forbiddenThrough, forbiddenAttempts } = part.figures
      if (shop === undefined && hasPassed(part)) return []
      const gaps = [shop?.httpMs, shop?.sqlMs, shop?.pooledMs, shop?.volumeMs].map((ms) => seconds(ms, 1))
      const counts = [`${shop?.pooledEnded ?? ''}`, outOf(forbiddenThrough, forbiddenAttempts)]
      return [[...probeCells(part).slice(0, 2), ...gaps, ...counts]]
    }),
  )
  return table([...head, 'open connection ended', 'forbidden attempts that got through'], rows)
}

/** One text for each kind of run: the whole ones, those from ServiceLB, the usual cluster, and the day after. */
export function figureTables(results: readonly Result[]): string[] {
  const probed = results.filter((one) => isWhole(one) && !isUsual(one))
  const daysAfter = results.filter((one) => !isWhole(one))
  return [
    probed.length > 0 ? figuresOf(probed) : '',
    byReleases(
      'On',
      probed.filter(({ destination }) => destination !== undefined),
      destinationTable,
    ).join('\n'),
    byReleases('On', results.filter(isUsual), usualTable).join('\n'),
    byReleases('On', daysAfter, dayAfterTable).join('\n'),
  ]
}
