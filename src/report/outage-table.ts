import { duration } from '../base/duration.ts'
import { visible } from '../base/visible.ts'
import type { PodOutage } from '../evidence/outages/outages.ts'
import { type StepOutage, toTheApi } from './outages.ts'
import { table } from './table.ts'

/** While the API is down, only connections to its Service are expected to fail, and none between pods. */
export function expectedOf({ lasted, expectedMs }: StepOutage, pair: string): number | null {
  return lasted === null || toTheApi.test(pair) ? expectedMs : 0
}

/** Expected and measured outages, by step and pair. More pairs than `maxPairs` are counted, not listed. */
export function outageTable(outages: readonly StepOutage[], width: number, maxPairs = 5): string[] {
  const rows = outages.flatMap((outage) => {
    const first = [
      visible(outage.stepId),
      visible(outage.what),
      outage.expectedMs === null ? '' : duration(outage.expectedMs),
    ]
    // One line for each entry of the longer column.
    const lasted = lastedCells(outage)
    const pairs = pairCells(outage, maxPairs)
    return Array.from({ length: Math.max(1, lasted.length, pairs.length) }, (_, index) => [
      ...(index === 0 ? first : ['', '', '']),
      lasted[index] ?? '',
      ...(pairs[index] ?? ['', '']),
    ])
  })
  if (rows.length === 0) return []
  return table([['step', 'announced', 'expected', 'lasted', 'connections', 'pair'], ...rows], width)
}

function lastedCells({ lasted, expectedMs }: StepOutage): string[] {
  return (lasted ?? []).map(({ startMs, endMs, wayBack }) => {
    const how = endMs === null ? 'not ended' : withMark(endMs - startMs, expectedMs)
    return wayBack ? `${how}, during the rollback` : how
  })
}

function pairCells(outage: StepOutage, maxPairs: number): string[][] {
  const { pairs } = outage
  if (pairs === null) return [['not measured', '']]
  const longest = [...pairs].sort((a, b) => b.ms - a.ms)
  if (longest.length === 0) return [['none', '']]
  const listed = longest
    .slice(0, maxPairs)
    .map(({ pair, ms, beforehand }) => [withMark(ms, expectedOf(outage, pair), beforehand), visible(pair)])
  const rest = longest.length - listed.length
  return rest > 0 ? [...listed, [`and ${rest} with shorter outages`, '']] : listed
}

/** Remarks about an interruption of this length. */
export const remarksOn = (ms: number, expectedMs: number | null, beforehand: boolean): string[] => [
  ...(expectedMs !== null && ms > expectedMs ? ['longer than expected'] : []),
  ...(beforehand ? ['also failed before the run'] : []),
]

function withMark(ms: number, expectedMs: number | null, beforehand = false): string {
  const remarks = remarksOn(ms, expectedMs, beforehand)
  return remarks.length === 0 ? duration(ms) : `${duration(ms)} (${remarks.join('; ')})`
}

/** How long each pod could not be reached. More pods than `maxPods` are counted; the HTML report lists all. */
export function podOutageTable(pods: readonly PodOutage[], width: number, maxPods = 20): string[] {
  const away = pods.filter(({ totalMs }) => totalMs > 0)
  if (pods.length === 0) return []
  const rows = away
    .slice(0, maxPods)
    .map(({ pod, totalMs, longestMs, failedAttempts, isBack }) => [
      visible(pod),
      duration(totalMs),
      duration(longestMs),
      `${failedAttempts}`,
      isBack ? '' : 'still failing',
    ])
  const others = [
    ...(away.length > maxPods ? [`and ${away.length - maxPods} with shorter outages. To see all: migrate report`] : []),
    ...(pods.length > away.length
      ? [`${pods.length - away.length} of ${pods.length} pods were reachable all the time`]
      : []),
  ]
  const head = ['pod', 'unreachable for', 'longest', 'failed attempts', '']
  return [...(rows.length > 0 ? table([head, ...rows], width) : []), ...others]
}
