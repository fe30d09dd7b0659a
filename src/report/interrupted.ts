/** What a run has interrupted. The last screen, the report and the live page take their figures from here. Pure. */
import { duration } from '../base/duration.ts'
import type { Plan } from '../engine/model.ts'
import type { JournalEntry } from '../engine/records.ts'
import type { PairOutages } from '../evidence/outages/outages.ts'
import { sum } from '../evidence/statistics/blocks.ts'
import { longestPodWaitMs } from '../moves/gentle-restart/new-pods.ts'
import { openConnections } from '../moves/stages/cuts.ts'
import { type Interruption, interruptions, stepOutages, toTheApi } from './outages.ts'
import { mayChange, summarise } from './plan-summary.ts'
import { exposureOf } from './rollback-effects.ts'

export interface RunData {
  plan: Plan
  journal: readonly JournalEntry[]
  /** Interruptions of the pairs that were tried during the run. */
  pairs: readonly PairOutages[]
  /** Pairs that also failed before the run. */
  beforehand: readonly string[]
}

/** `Kubernetes API`, `down for 4 s`, `planned: about 20 s` */
export interface Row {
  name: string
  value: string
  note: string
  isOpen?: boolean
}

export const api = 'Kubernetes API'
export const policies = 'NetworkPolicies'

/** @param sinceMs what had ended by then is left out */
export function interruptedBy({ plan, journal, pairs, beforehand }: RunData, sinceMs = 0) {
  const isOwn = ({ endMs }: Interruption) => endMs === null || endMs >= sinceMs
  const steps = stepOutages(plan, journal, pairs, beforehand).map((step) => ({
    ...step,
    lasted: step.lasted?.filter(isOwn) ?? null,
  }))
  const down = steps.flatMap(({ lasted, expectedMs }) => (lasted ?? []).map(spanRow(api, 'down', expectedMs)))
  const openMs = sum(summarise(plan).open.map(({ lastsMs }) => lastsMs))
  const { opening, enforcing, reopening, closing, isClosed } = exposureOf(plan)
  const wayBack = { from: reopening?.stepId ?? '', until: closing?.stepId ?? '' }
  const [first] = opening.filter(mayChange)
  const open =
    first && enforcing && interruptions(first.stepId, { targets: 1, until: enforcing.stepId, wayBack }, journal)
  const how = isClosed ? 'partly unenforced' : 'not enforced'
  const probed = pairs.filter(({ workedAtFirst }) => workedAtFirst)
  // The journal knows better how long the API was down than a few connections to it.
  const connections = probed.filter(({ id }) => down.length === 0 || !toTheApi.test(id))
  const cut = connections.filter(({ outages }) => outages.length > 0).toSorted((a, b) => b.longestMs - a.longestMs)
  const byDestination = [...Map.groupBy(cut, destinationOf)].map(([name, some]) => ({
    name,
    value: `up to ${duration(some[0]?.longestMs ?? 0)} at a time`,
    note: `${some.length} of ${connections.filter((one) => destinationOf(one) === name).length} probed connections`,
  }))
  const begun = journal.flatMap((one) =>
    one.kind === 'step-started' && Date.parse(one.time) >= sinceMs ? one.stepId : [],
  )
  const announced = steps.flatMap(({ stepId, what }) => (begun.includes(stepId) ? what.split('; ') : []))
  return {
    steps,
    /** The open connections whose end the plan has announced for the steps that ran. */
    ended: [...new Set(announced.filter((what) => what.startsWith(openConnections)))],
    rows: [...down, ...(open ?? []).filter(isOwn).map(spanRow(policies, how, openMs)), ...byDestination] as Row[],
    probed,
    /** The longest first. */
    cut,
    podWaitMs: longestPodWaitMs(journal.filter(({ time }) => Date.parse(time) >= sinceMs)),
  }
}

const spanRow =
  (name: string, how: string, expectedMs: number | null) =>
  ({ startMs, endMs, wayBack }: Interruption): Row => ({
    name,
    value: endMs === null ? `still ${how}`.toUpperCase() : `${how} for ${duration(endMs - startMs)}`,
    note: wayBack ? 'in the rollback' : `planned: about ${duration(expectedMs ?? 0)}`,
    isOpen: endMs === null,
  })

/** By what stands before the colon of a pair's destination. Pods have nothing there. */
const destinations: ReadonlyMap<string, string> = new Map([
  ['service', 'Services'],
  ['dns', 'DNS'],
  ['ingress', 'ingresses'],
  ['load-balancer', 'LoadBalancers'],
  ['node-port', 'NodePorts'],
  ['host-port', 'host ports'],
  ['node', 'nodes'],
  ['external', 'external hosts'],
])

function destinationOf({ id }: PairOutages): string {
  if (toTheApi.test(id)) return api
  const kind = />([a-z-]+):/.exec(id)?.[1]
  return kind === undefined ? 'pods' : (destinations.get(kind) ?? kind)
}

/** For a run without rows. */
export const uninterruptedText = (probed: readonly PairOutages[]): string =>
  probed.length === 0
    ? 'Interruptions were not measured.'
    : `New connections worked throughout on the ${probed.length === 1 ? 'one probed path' : `${probed.length} probed paths`}.`

/** Each attempt of a probe is a new connection, so none shows what became of those that were open. */
export function unmeasuredText({
  probed,
  ended,
}: Pick<ReturnType<typeof interruptedBy>, 'probed' | 'ended'>): string[] {
  const unmeasured = 'Connections that were already open were not measured.'
  if (ended.length > 0) return [`${unmeasured} The plan announced an interruption of ${ended.join('. Also of ')}.`]
  return probed.length === 0 ? [] : [unmeasured]
}
