import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { firstFew } from '../../model/steps/finding.ts'
import type { Evidence, Series } from '../baseline/evidence.ts'
import { type LatencyMode, latencyModes } from '../baseline/patterns.ts'
import { confidenceOf, type Detail, type Figure, notFound, point, type Rule } from './diagnosis.ts'
import { fixesFor, type HostNetworkRule, hostNetworkRules, opensPort } from './host-network-policies.ts'
import { failureRate, shareText, tally, type WatchedPair, watchedPair } from './watched-pairs.ts'

/** A request that takes longer had to wait for something. A healthy web page behind a proxy is faster. */
const slowMs = 1_000

/** What was measured along one rule's path. */
interface Path {
  rule: HostNetworkRule
  /** From the nodes of the hostNetwork pods to backends on other nodes. */
  cross: readonly WatchedPair[]
  /** The same, to backends on the same node. */
  same: readonly WatchedPair[]
  /** Requests to the hostNetwork pods themselves. */
  entries: readonly Series[]
}

function pathOf(evidence: Evidence, rule: HostNetworkRule): Path {
  const nodes = new Set(rule.sources.flatMap(({ node }) => node ?? []))
  const backends = new Map(rule.backends.map((pod) => [namespacedName(pod), pod]))
  // Denied pairs too: the fault is that these are denied.
  const direct = evidence.series
    .filter(({ from, fromNode, to, port }) => {
      const backend = backends.get(to)
      return (
        from === `node:${fromNode}` && nodes.has(fromNode) && backend !== undefined && opensPort(rule, port, backend)
      )
    })
    .map(watchedPair)
    .filter(({ tried }) => tried > 0)
  return {
    rule,
    cross: direct.filter(({ series }) => series.toNode !== series.fromNode),
    same: direct.filter(({ series }) => series.toNode === series.fromNode),
    entries: evidence.series.filter((series) => entryNode(evidence, rule, series) !== null),
  }
}

/** The node of the hostNetwork pod that a pair leads to, by the pod's name or by its node's address and port. null: none. */
function entryNode({ facts }: Evidence, { sources }: HostNetworkRule, series: Series): string | null {
  const source = sources.find((pod) => {
    if (series.to === namespacedName(pod)) return true
    const ports = [...pod.hostPorts, ...pod.ports]
    const node = facts.kube.nodes.find(({ name }) => name === pod.node)
    return ports.includes(series.port) && node?.internalIp === series.address
  })
  return source?.node ?? null
}

/** Times until the first byte, or else of the whole attempt. Refused attempts did not wait for a backend. */
const timesOf = (entries: readonly Series[]): number[] =>
  entries.flatMap(({ attempts }) =>
    attempts
      .filter(([, , outcome]) => outcome === 'ok' || outcome === 'timeout')
      .map(([, durationMs, , firstByteMs]) => firstByteMs ?? durationMs),
  )

interface Modes {
  fast: LatencyMode
  slow: LatencyMode
}

/** Requests are either fast or take seconds, with nothing in between. null: they are not. */
function twoModes(times: readonly number[]): Modes | null {
  const modes = latencyModes(times)
  const fast = modes.find(({ medianMs }) => medianMs < slowMs)
  const slow = modes.findLast(({ fromMs }) => fromMs >= slowMs)
  return fast && slow ? { fast, slow } : null
}

const milliseconds = (ms: number) => `${Math.round(ms)} ms`
const percent = (part: number, whole: number) => (whole === 0 ? '-' : `${Math.round((100 * part) / whole)} %`)

function nodeRows(evidence: Evidence, { rule, cross, same, entries }: Path): Detail {
  const nodes = [...new Set(rule.sources.flatMap(({ node }) => node ?? []))].sort()
  const rows = nodes.map((name) => {
    const times = timesOf(entries.filter((series) => entryNode(evidence, rule, series) === name))
    const slow = times.filter((ms) => ms >= slowMs)
    const failedOf = (pairs: readonly WatchedPair[]) => {
      const { tried, failed } = tally(pairs.filter(({ series }) => series.fromNode === name))
      return tried === 0 ? '-' : `${failed} of ${tried}`
    }
    return [
      name,
      String(rule.backends.filter(({ node }) => node === name).length),
      failedOf(same),
      failedOf(cross),
      String(times.length),
      percent(slow.length, times.length),
      slow.length === 0 ? '-' : milliseconds(slow.toSorted((a, b) => a - b)[Math.floor(slow.length / 2)] ?? 0),
    ]
  })
  return {
    title: 'By node of the hostNetwork pods',
    head: ['node', 'backends', 'failed, same node', 'failed, other nodes', 'requests', 'slow', 'slow ones take'],
    rows,
  }
}

function backendRows({ cross, same }: Path): Detail[] {
  const pairs = [...same, ...cross]
  if (pairs.length === 0) return []
  return [
    {
      title: 'By backend',
      head: ['from', 'backend', 'on', 'failed', 'attempts take'],
      rows: pairs.slice(0, 12).map(({ series, tried, failures }) => [
        series.fromNode,
        series.to,
        series.toNode ?? '-',
        `${failures.length} of ${tried}`,
        latencyModes(series.attempts.map(([, durationMs]) => durationMs))
          .map(({ medianMs }) => milliseconds(medianMs))
          .join(' or ') || '-',
      ]),
    },
  ]
}

/** A policy knows a source by its pod's address, but a hostNetwork pod sends from its node's. */
export const hostNetworkTarpit: Rule = {
  id: 'host-network-tarpit',
  judge(evidence) {
    const paths = hostNetworkRules(evidence).map((rule) => pathOf(evidence, rule))
    const judged = paths.map((path) => judgePath(evidence, path))
    const notMeasured = paths
      .filter(({ cross, entries }) => cross.length === 0 && entries.length === 0)
      .map(
        ({ rule }) => `connections from hostNetwork pods that ${namespacedName(rule.policy)} selects: none was tried`,
      )
    // The rule with the highest first figure: most failures, or most slow requests.
    const found = judged.flatMap((one) => one ?? []).toSorted((a, b) => b.figures[0].value - a.figures[0].value)[0]
    return found === undefined ? { ...notFound, notMeasured } : { diagnosis: found, notMeasured }
  },
}

function judgePath(evidence: Evidence, path: Path) {
  const { rule, cross, same, entries } = path
  const times = timesOf(entries)
  const modes = twoModes(times)
  const [far, near] = [tally(cross), tally(same)]
  const crossFails = far.tried === 0 ? undefined : far.failed * 10 >= far.tried * 9
  if (crossFails === false || (crossFails === undefined && modes === null)) return null
  const points = [
    point(
      'all pods that the selector names use the host network',
      true,
      `${rule.sources.length}: ${firstFew(rule.sources.map(namespacedName), 3)}`,
    ),
    point(
      "the hostNetwork pods' nodes cannot connect to backends on other nodes",
      crossFails,
      `${shareText(far)} failed`,
    ),
    point(
      "the hostNetwork pods' nodes can connect to backends on the same node",
      near.tried === 0 ? undefined : near.failed * 10 <= near.tried,
      near.tried === 0 ? 'not tried, or no backend runs on these nodes' : `${shareText(near)} failed`,
    ),
    point(
      'requests through the hostNetwork pods are either fast or take seconds',
      times.length === 0 ? undefined : modes !== null,
      modes !== null
        ? `${milliseconds(modes.fast.medianMs)} or ${milliseconds(modes.slow.medianMs)}, of ${times.length} requests`
        : times.length === 0
          ? 'no request was tried'
          : `${times.length} requests, whose times do not form a fast and a slow group`,
    ),
  ]
  const confidence = confidenceOf(points, crossFails === true)
  const [first, ...rest] = figuresOf(cross, modes)
  if (confidence === null || first === undefined) return null
  return {
    rule: 'host-network-tarpit',
    title: 'a NetworkPolicy selects hostNetwork pods by label, and that never matches',
    what: `The policy ${namespacedName(rule.policy)} allows pods by label, but all those pods use the host network. Packets of hostNetwork pods come from a node's address, so the rule never matches. The hostNetwork pods reach backends on their own node, and none on other nodes. A proxy on the host network waits for a backend that does not answer and then tries the next, so requests are either fast or take seconds.`,
    where: [
      `policy ${namespacedName(rule.policy)}`,
      ...rule.sources.map((pod) => `${namespacedName(pod)} (${pod.node ?? '-'})`),
      ...rule.backends.map((pod) => `backend ${namespacedName(pod)} (${pod.node ?? '-'})`),
    ],
    sinceMs: null,
    confidence,
    figures: [first, ...rest] as const,
    points,
    details: [nodeRows(evidence, path), ...backendRows(path)],
    disproof: 'requests are just as slow after fix 1 (allow the ports from any source) is applied',
    advice: fixesFor(evidence.facts, rule),
    source:
      'How my NetworkPolicy turned ingress-nginx into a 5-second tarpit (field report); docs/policies.md#pods-on-the-host-network; cilium#14989',
  }
}

function figuresOf(cross: readonly WatchedPair[], modes: Modes | null): Figure[] {
  const tenths = (share: number) => Math.round(1000 * share) / 10
  const toOthers = cross.length > 0 ? [failureRate('failed connections to backends on other nodes', cross)] : []
  if (modes === null) return toOthers
  const { share, interval } = modes.slow.share
  return [
    ...toOthers,
    { what: 'slow requests', value: tenths(share), unit: '%', interval: [tenths(interval[0]), tenths(interval[1])] },
    { what: 'time of a fast request', value: Math.round(modes.fast.medianMs), unit: 'ms' },
    { what: 'time of a slow request', value: Math.round(modes.slow.medianMs), unit: 'ms', threshold: slowMs },
  ]
}
