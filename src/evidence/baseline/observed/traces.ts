/** Follows a connection from node to node, to where its packets were last seen. Pure. */

import type { Facts } from '../../../model/facts/facts.ts'
import { sum } from '../../statistics/blocks.ts'
import type { Series } from '../evidence.ts'
import type { partyFinder } from './ends.ts'
import type { Heard, SeenOpening } from './listen.ts'
import type { Trace } from './schema.ts'

type Parties = ReturnType<typeof partyFinder>

const slackMs = 5_000
/** To a NodePort's node, and on to the pod's. */
const mostHops = 2

export const hasFailed = ({ outcome }: SeenOpening): boolean => outcome !== 'answered'

export function tracer({ nodes, openings }: Heard, parties: Parties) {
  /** The client's node has seen it first, and counts it. */
  const isContinued = ({ client, firstMs, pod, node, outcome }: SeenOpening) => {
    const home = parties.at(client, firstMs, pod).node
    return outcome !== 'stalled' && home !== null && home !== node && nodes.includes(home)
  }
  const { first = [], later = [] } = Object.groupBy(openings, (one) => (isContinued(one) ? 'later' : 'first'))
  const arrivals = Map.groupBy(
    // Not those that the server has answered: there the answer was lost, and not the client's packet.
    later.filter((one) => hasFailed(one) && one.outcome !== 'unheard'),
    (one) => `${one.client} ${one.called} ${one.calledPort} ${one.protocol} ${one.isProbe}`,
  )

  /** As the last node on its way saw it fail. */
  function lastSeen(one: SeenOpening, hops = mostHops): SeenOpening {
    if (hops === 0 || !one.isPassedOn) return one
    const next = (arrivals.get(`${one.seenAs} ${one.server} ${one.port} ${one.protocol} ${one.isProbe}`) ?? []).filter(
      ({ firstMs, lastMs }) => firstMs <= one.lastMs + slackMs && lastMs >= one.firstMs - slackMs,
    )
    const chosen = next.find(({ refuser }) => refuser !== '') ?? next[0]
    return chosen ? lastSeen(chosen, hops - 1) : one
  }

  function traceOf(one: SeenOpening): Trace | null {
    const { node, server, port, firstMs, refuser, isPassedOn, outcome } = lastSeen(one)
    const to = parties.serverAt(server, port, firstMs)
    const trace = (place: Trace['place'], toNode: string | null = null) => ({ place, node, toNode, refuser: null })
    if (refuser !== '') return { ...trace('node'), refuser }
    if (outcome === 'stalled' || outcome === 'unheard') return null
    if (outcome === 'reset' || outcome === 'dns-error') return trace('server')
    if (!isPassedOn) return trace('node')
    if (to.node === null) return trace('outside')
    if (to.node === node) return trace('server')
    return nodes.includes(to.node) ? trace('between', to.node) : null
  }
  return { first, lastSeen, traceOf }
}

/** Gives each pair of probes that has failed its trace. */
export function withTraces(all: readonly Series[], heard: Heard, parties: Parties, facts: Facts): Series[] {
  const { first, traceOf } = tracer(heard, parties)
  const sent = Map.groupBy(
    first.filter(({ isProbe }) => isProbe),
    ({ pod, node, called, calledPort }) => `${pod || `node:${node}`} ${called} ${calledPort}`,
  )
  // Cilium may replace a Service's address inside the pod.
  const isSeenAsSent = ({ from, toNode, to }: Series) =>
    !from.startsWith('node:') && (facts.kube.cilium.daemonSet === null || (toNode !== null && !to.includes(':')))
  return all.map((tried) => {
    const { from, fromNode, address, port, attempts, sort } = tried
    const worked = attempts.filter(([, , outcome]) => outcome === 'ok').length
    const own = sent.get(`${from} ${address} ${port}`) ?? []
    // A slow server ignores a SYN while its queue is full, and the probes themselves may have filled that.
    const resent = own.filter((one) => one.outcome === 'late' && traceOf(one)?.place !== 'server')
    const late = Math.min(worked, sum(resent.map(({ count }) => count)))
    if (worked === attempts.length && late === 0) return tried
    const series = late === 0 ? tried : { ...tried, late }
    const traces = own
      .filter(hasFailed)
      .toSorted((a, b) => b.count - a.count)
      .flatMap((one) => traceOf(one) ?? [])
    const trace = traces.find(({ refuser }) => refuser !== null) ?? traces[0]
    if (trace) return { ...series, trace }
    const unseen = attempts.length - sum(own.map(({ count }) => count))
    const staysInside =
      heard.whole.includes(fromNode) &&
      sort !== 'external' &&
      isSeenAsSent(series) &&
      unseen * 2 > attempts.length - worked
    return staysInside ? { ...series, trace: { place: 'client', node: fromNode, toNode: null, refuser: null } } : series
  })
}
