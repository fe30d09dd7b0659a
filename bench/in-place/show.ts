import { table } from '../../src/report/table.ts'
import { type Figures, type Gap, isProven, longestOf } from './figures.ts'

const clock = (at: string | null) => at?.slice(11, 23) ?? '-'
const gapCells = ({ ms, at }: Gap) => [`${ms} ms`, clock(at)]

/** The figures as tables. Times of day are UTC. */
export function show(figures: Figures): string {
  const { paths, held, forbidden, newcomers, pods, startedAt, tookMs, probeCpuMs, probePause } = figures
  const slowest = (key: 'startedAfterMs' | 'reachesAfterMs' | 'reachedAfterMs' | 'refusesAfterMs') =>
    gapCells(longestOf(newcomers.map((pod) => ({ ms: pod[key] ?? 0, at: pod.runningAt })))).join(' from ')
  const unproven = newcomers.filter((pod) => !isProven(pod))
  const noted = (notes: Figures['pods']['restarted']) =>
    notes.map(({ what, at }) => `${clock(at)} ${what}`).join('\n') || 'none'
  const tables = [
    [
      ['new connections', 'failed', 'longest gap', 'at', ''],
      ...paths.map(({ name, failed, attempts, longestGap, worksAtEnd }) => [
        name,
        `${failed} of ${attempts}`,
        ...gapCells(longestGap),
        worksAtEnd ? '' : 'still down',
      ]),
    ],
    [
      ['held connections', 'survived', 'longest stall', 'at', 'first lost'],
      ...held.map(({ name, survived, connections, longestStall, lost: [first] }) => [
        name,
        `${survived} of ${connections}`,
        ...gapCells(longestStall),
        first === undefined ? '' : `${clock(first.at)} ${first.why}`,
      ]),
    ],
    [
      ['forbidden connections', 'got through', 'first', 'last'],
      ...forbidden.map((one) => [
        one.name,
        `${one.gotThrough} of ${one.attempts}`,
        clock(one.firstAt),
        clock(one.lastAt),
      ]),
    ],
    [
      ['pods that come and go', String(newcomers.length)],
      ['never reached, reachable or refusing', unproven.map(({ name }) => name).join('\n') || 'none'],
      ['slowest to start', slowest('startedAfterMs')],
      ['slowest to reach a pod', slowest('reachesAfterMs')],
      ['slowest to be reached', slowest('reachedAfterMs')],
      ['slowest to refuse', slowest('refusesAfterMs')],
      ['forbidden connections after that', String(newcomers.reduce((sum, pod) => sum + pod.gotThrough, 0))],
      ['longest gap', gapCells(longestOf(newcomers.map((pod) => pod.longestGap))).join(' at ')],
    ],
    [
      ['containers restarted', noted(pods.restarted)],
      ['pods ended or replaced', noted(pods.replaced)],
      ['addresses changed', noted(pods.addressChanged)],
      ['addresses given out twice', noted(pods.givenTwice)],
      ['pods turned unready', noted(pods.turnedUnready)],
    ],
  ]
  const seconds = (ms: number) => `${(ms / 1000).toFixed(1)} s`
  const head = `The work began at ${clock(startedAt)} and took ${seconds(tookMs)}.\nThe probe used ${seconds(probeCpuMs)} of CPU. Its longest pause was ${gapCells(probePause).join(' at ')}.`
  return `${[head, ...tables.map((rows) => table(rows, 120).join('\n'))].join('\n\n')}\n`
}
