/** What has failed while the cluster was watched, whatever its cause. Pure. */
import { namespacedName } from '../../../cluster/pods/namespaced-name.ts'
import { isOfServiceLb } from '../../../cluster/pods/turns.ts'
import { flowNameOf } from '../../../cluster/pods/workload.ts'
import { droppedRangeFinder } from '../../../cluster/policies/running.ts'
import type { Flow } from '../../../cluster/policies/verdict.ts'
import type { Facts } from '../../../model/facts/facts.ts'
import type { AttemptClass } from '../../../traffic/probes/attempts.ts'
import { flowsOf, flowsToApi } from '../../../traffic/probes/pair-policies.ts'
import { destinationOf, podOf, serviceCalled } from '../../../traffic/probes/pairs.ts'
import type { Evidence, FreshPod, Series } from '../evidence.ts'
import { behind, intentFinder } from './ends.ts'
import { workloadName } from './pod-lives.ts'
import { type Connection, type FailureKind, failedOf, joined } from './schema.ts'

const kindOf: Partial<Record<AttemptClass, FailureKind>> = {
  refused: 'refused',
  unreachable: 'unreachable',
  timeout: 'silent',
  reset: 'reset',
  'dns-failed': 'dns-error',
}

/** The workload of `namespace/pod`. Facts lack the pods that started later. */
export function workloadOfPod(facts: Facts, name: string): string {
  const [pod, [namespace = '', own = '']] = [podOf(facts, name), name.split('/')]
  return pod ? workloadName(pod) : flowNameOf({ namespace, name: own })
}

function endName(facts: Facts, to: string): string {
  const { scheme, name } = destinationOf({ to })
  if (scheme === 'pod') return workloadOfPod(facts, name)
  return scheme === 'external' ? name : `${scheme === 'service' || scheme === 'dns' ? 'service' : 'node'} ${name}`
}

const nothingKnown = {
  inRollout: 0,
  jobs: null,
  service: null,
  serviceLacks: null,
  whileNew: false,
  maskedAs: null,
  trace: null,
} as const

function serverOf(facts: Facts, { to, port, kind }: Series) {
  const service = serviceCalled(facts, { to })
  const own = service?.ports.find((one) => one.port === port && one.protocol === (kind === 'dns' ? 'UDP' : 'TCP'))
  return service ? behind(facts, service, own, port).named : { server: endName(facts, to), port }
}

function ofSeries(
  facts: Facts,
  series: Series,
  meantBy: ReturnType<typeof intentFinder>,
  rangesDropping: (flow: Flow) => string[],
): Connection[] {
  const { allowed, attempts, sort, trace = null, late = 0, isLargeLost } = series
  const [meant] = allowed === false ? flowsOf(facts, series).flatMap((flow) => meantBy(flow) ?? []) : []
  const flows = allowed === false ? [...flowsOf(facts, series), ...flowsToApi(facts, series)] : []
  const droppedRanges = [...new Set(flows.flatMap(rangesDropping))]
  const isMeant = meant !== undefined || droppedRanges.length > 0
  // Nobody needs these, and they may be closed on purpose.
  if (allowed === false ? !isMeant : allowed === null && sort === 'host-port') return []
  // It passes connections on to a Service, whose pods may have policies of their own.
  if (facts.kube.pods.some((pod) => isOfServiceLb(pod) && namespacedName(pod) === series.to)) return []
  const failed: Connection['failed'] = { late }
  let tried = 0
  for (const [, , outcome] of attempts) {
    // A client can't tell a rule's refusal from that of the server's kernel.
    const kind = outcome === 'refused' && trace?.place === 'server' ? 'reset' : kindOf[outcome]
    if (kind !== undefined) failed[kind] = (failed[kind] ?? 0) + 1
    if (kind !== undefined || outcome === 'ok') tried++
  }
  if (isLargeLost && failedOf({ failed }) * 2 < tried) {
    failed['too-large'] = 1
    tried++
  }
  return [
    {
      ...nothingKnown,
      client: meant ? workloadName(meant) : endName(facts, series.from),
      ...serverOf(facts, series),
      protocol: series.kind === 'dns' ? 'udp' : 'tcp',
      by: 'probes',
      policies: isMeant ? 'mean-to-allow' : allowed ? 'allow' : 'unknown',
      ...(droppedRanges.length > 0 && { droppedRanges }),
      tried,
      failed,
      trace,
    },
  ]
}

/** Only its first attempt counts. */
function ofFreshPod(facts: Facts, { pod, workload, to, port, attempts }: FreshPod): Connection {
  const kind = kindOf[attempts[0]?.[2] ?? 'other']
  const recovers = attempts.some(([, , outcome]) => outcome === 'ok')
  const atFirst = kind === 'silent' ? 'late' : 'refused-at-first'
  return {
    ...nothingKnown,
    client: workload ?? workloadOfPod(facts, pod),
    server: workloadOfPod(facts, to),
    port,
    protocol: 'tcp',
    by: 'probes-of-new-pods',
    policies: 'allow',
    tried: 1,
    failed: kind === undefined ? {} : { [recovers ? atFirst : kind]: 1 },
    whileNew: true,
  }
}

/** Nodes limit their ICMP errors, so most of those whom kube-router refuses hear nothing. */
function asRefused(one: Connection): Connection {
  const { silent = 0, refused = 0, ...rest } = one.failed
  if (one.trace?.refuser !== 'kube-router' || silent === 0) return one
  return { ...one, failed: { refused: refused + silent, ...rest } }
}

/** The workloads' own connections, and then those of the probes. */
export function connectionsOf({ observed, series, freshPods = [], facts }: Evidence): Connection[] {
  const [meantBy, rangesDropping] = [intentFinder(facts), droppedRangeFinder(facts)]
  const probed = [
    ...freshPods.map((one) => ofFreshPod(facts, one)),
    ...series.flatMap((one) => ofSeries(facts, one, meantBy, rangesDropping)),
  ]
  return [...(observed?.connections ?? []), ...joined(probed)].map(asRefused)
}

/** Any line loses a packet now and then. TCP repeats it, but a question to DNS and a probe are then lost. */
function isSingleLoss(one: Connection): boolean {
  const { late = 0, unheard = 0, silent = 0 } = one.failed
  const lost = late + unheard + (one.protocol === 'udp' || one.by !== 'client' ? silent : 0)
  return lost === failedOf(one) && silent + unheard < one.tried && (lost < 3 || lost * 50 < one.tried)
}

/** A policy for egress forbids DNS unless it names it, and its author rarely means that. */
export const isToClusterDns = ({ service, port }: Connection): boolean =>
  service === 'kube-system/kube-dns' && port === 53

export type Standing = 'works' | 'fails' | 'forbidden' | 'single-loss'

export function standingOf(one: Connection): Standing {
  if (failedOf(one) === 0) return 'works'
  if (one.policies === 'forbid' && !isToClusterDns(one)) return 'forbidden'
  return isSingleLoss(one) ? 'single-loss' : 'fails'
}
