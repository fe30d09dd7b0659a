import type { Part } from '../../bench/gate/result.ts'

type Figures = Part['figures']

const counts = [
  'openConnections',
  'forbiddenAttempts',
  'forbiddenThrough',
  'cells',
  'cellsDiffering',
  'cellsUnnamed',
] as const
type Count = (typeof counts)[number]

/** The control path's gap is that of the run with the longest gap, so that the two can be compared. */
function combinedFigures(all: readonly Figures[]): Figures {
  const [worst] = all.toSorted((a, b) => (b.longestGapMs ?? 0) - (a.longestGapMs ?? 0))
  const measured = (key: Count | 'longestOpenNewPodMs'): number[] => all.flatMap((one) => one[key] ?? [])
  const figures: Figures = { ...worst, ended: all.flatMap(({ ended = [] }) => ended) }
  for (const key of counts) if (measured(key).length > 0) figures[key] = measured(key).reduce((a, b) => a + b)
  const openMs = measured('longestOpenNewPodMs')
  return openMs.length === 0 ? figures : { ...figures, longestOpenNewPodMs: Math.max(...openMs) }
}

/** Parts of several runs that have one title become one, with the longest times and the sums of the counts. */
export function combinedParts(parts: readonly Part[]): Part[] {
  const combined = [...Map.groupBy(parts, ({ title }) => title).values()].flatMap((same) =>
    same.slice(0, 1).map((first) => ({
      ...first,
      tookMs: Math.max(...same.map(({ tookMs }) => tookMs)),
      problems: same.flatMap(({ problems }) => problems),
      figures: combinedFigures(same.map(({ figures }) => figures)),
    })),
  )
  return combined.toSorted((a, b) => Number(a.id === 'rollback') - Number(b.id === 'rollback'))
}
