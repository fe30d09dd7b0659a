import type { Evidence, Series } from '../../../src/evidence/baseline/evidence.ts'
import type { SeriesAttempt } from '../../../src/evidence/baseline/patterns.ts'
import { someFacts } from '../../support/some-facts.ts'

/** Two attempts a second: `.` connects, `x` is refused, `t` times out, `l` connects late, `n` could not be made. */
const attemptsOf = (text: string): SeriesAttempt[] =>
  [...text].map((one, at): SeriesAttempt => {
    const atMs = at * 500
    if (one === 'x') return [atMs, 2, 'refused', null]
    if (one === 't') return [atMs, 1000, 'timeout', null]
    if (one === 'l') return [atMs, 5004, 'ok', null]
    return one === 'n' ? [atMs, 0, 'no-netns', null] : [atMs, 1, 'ok', null]
  })

export function someSeries(id: string, text: string, allowed: boolean | null = true): Series {
  const [from = '', to = ''] = id.split('>')
  return {
    id,
    from,
    fromNode: 's1',
    to,
    toNode: 's2',
    address: '10.42.1.5',
    port: 8080,
    kind: 'tcp',
    sort: 'cross-node',
    fromSelected: false,
    toSelected: allowed === false,
    allowed,
    attempts: attemptsOf(text),
  }
}

/** Evidence that lasts as long as its first series, or a minute. */
export function someEvidence(series: readonly Series[], rest: Partial<Evidence> = {}): Evidence {
  return {
    format: 1,
    cluster: 'lab',
    clusterId: 'c0ffee',
    fromMs: 0,
    untilMs: (series[0]?.attempts.length ?? 120) * 500,
    facts: someFacts(),
    series: [...series],
    rejects: [],
    churn: [],
    signals: {},
    podNetworks: [],
    notMeasured: [],
    ...rest,
  }
}
