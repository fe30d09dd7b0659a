/** The findings about the paths into and across the cluster. Pure. */

import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, type Check, firstFew } from '../../model/steps/finding.ts'
import { mostExtensions } from '../probes/api-extensions.ts'
import { exposedPortsOf, mostExposedPorts, outside } from '../probes/exposed-ports.ts'
import { pathKinds, type TrafficPath } from '../probes/facts.ts'
import { mostIngressRequests } from '../probes/ingresses.ts'
import { isBroken, type Judged } from './judge.ts'
import type { Explain } from './known-causes.ts'
import { countOf, pathsText } from './path-text.ts'
import { edited, forEachWhy, ifAny, intendedFindings } from './wording.ts'

const waysCompared = about('ways-compared', 'every traffic path into and out of the cluster was compared')
const waysTried = about('ways-tried', 'every traffic path was tested')
const waysTriedAgain = about('ways-tried-again', 'all traffic paths that worked were tested again')

type NorthSouth = Judged<'north-south'>

/** `look`: where to begin if the cause is not known. */
export const subjects: Record<TrafficPath['kind'], { check: Check; look: string }> = {
  'pod-to-node': {
    check: about('way-pod-to-node', 'pods reach the nodes'),
    look: "look at the node's firewall: it must allow the pod range",
  },
  'node-to-pod': {
    check: about('way-node-to-pod', 'nodes reach the pods'),
    look: 'on the sending node, look at the route: ip route get ADDRESS',
  },
  'host-port': {
    check: about('way-host-port', 'host ports answer'),
    look: 'see whether its pod is ready: kubectl get pods -A -o wide',
  },
  'node-port': {
    check: about('way-node-port', 'NodePorts answer'),
    look: 'see whether the Service has pods: kubectl get endpointslices -A',
  },
  'load-balancer': {
    check: about('way-load-balancer', 'LoadBalancer addresses answer'),
    look: "read the Service's events: kubectl describe service -n NAMESPACE NAME",
  },
  ingress: { check: about('way-ingress', 'ingresses answer'), look: "read the ingress controller's log" },
  'aggregated-api': {
    check: about('way-aggregated-api', 'aggregated APIs answer'),
    look: 'read their state: kubectl get apiservices',
  },
  webhook: {
    check: about('way-webhook', 'the API server reaches the admission webhooks'),
    look: 'see whether the Service has pods: kubectl get endpointslices -A',
  },
}

const checkOf = ([first]: readonly NorthSouth[]): Check => subjects[first?.kind ?? 'load-balancer'].check

const plannedFindings = (ways: readonly NorthSouth[]): Finding[] => [
  ...[...Map.groupBy(edited(ways, 'owner'), ({ edit }) => edit?.why).values()].flatMap((some) =>
    intendedFindings(checkOf(some), some),
  ),
  ...forEachWhy(edited(ways, 'forbidden'), (why, some) =>
    checkOf(some).warns(
      `${why}. ${countOf(some)}: ${pathsText(some)}`,
      'if an application needs these connections, allow them. To see what changed under Cilium: migrate policies',
    ),
  ),
  ...forEachWhy(edited(ways, 'moved'), (why) => addressesMoved.fine(`${why}, as the plan announced`)),
]

export const addressesMoved = about('addresses-moved', 'Services have moved to their new addresses')

/** They fail, and no record shows that this client ever got an answer. */
const neverWorked = ({ verdict, result }: NorthSouth): boolean => verdict === 'unknown' && result === 'silent'

function findingsOfKind(kind: TrafficPath['kind'], ways: readonly NorthSouth[], explain: Explain): Finding[] {
  const { check, look } = subjects[kind]
  const kept = ways.filter(({ should, verdict }) => should === 'answer' && verdict === 'as-expected')
  // A machine that reaches nothing there says nothing about what the nodes reach.
  const failing = ways.filter((one) => neverWorked(one) && one.from !== outside)
  const cause = failing.map(explain).find((one) => one !== null)
  return [
    ...ifAny(ways.some(isBroken) ? [] : kept, () => check.fine(`${kept.length} worked before, and still work`)),
    ...ifAny(failing, () =>
      check.unsure(
        `${failing.length === 1 ? '1 fails, and was' : `${failing.length} fail, and were`} not seen to work before: ${pathsText(failing)}${cause ? `. ${cause.says}` : ''}`,
        `if these paths should work, ${cause?.fix ?? look}`,
      ),
    ),
  ]
}

/** What did not work before blocks nothing, and is not called fine. Ports that must stay closed: firewall-findings.ts */
export function northSouthFindings(all: readonly NorthSouth[], explain: Explain): Finding[] {
  const ways = all.filter(({ should }) => should !== 'stay closed')
  const gone = ways.filter(
    ({ should, verdict, result }) => should === 'answer' && verdict === 'unknown' && result === 'untried',
  )
  return [
    ...plannedFindings(ways),
    ...pathKinds.flatMap((kind) =>
      findingsOfKind(
        kind,
        ways.filter((one) => one.kind === kind),
        explain,
      ),
    ),
    ...ifAny(
      ways.filter(
        (one) => one.from === outside && one.should === 'unknown' && (neverWorked(one) || one.outcome === 'other'),
      ),
      (some) =>
        fromOutside.unsure(
          `your machine does not reach ${some.length} addresses, and no record shows that it did before: ${pathsText(some)}`,
          tryYourself,
        ),
    ),
    ...ifAny(gone, () =>
      waysTriedAgain.warns(
        `${gone.length} of the traffic paths that worked could not be tested again, because a pod or an object is gone or not ready: ${pathsText(gone)}`,
        'make sure that this is intended',
      ),
    ),
  ]
}

export const fromOutside = about('reached-from-outside', 'clients outside the cluster reach the cluster')
const tryYourself = 'test these addresses from where your clients are'

/** What the inventory excludes, and what is beyond the limits for large clusters. */
export function beyondLimits(now: Facts): Finding[] {
  const count = (kind: TrafficPath['kind'], from?: string) =>
    (now.ways ?? []).filter((one) => one.kind === kind && (from === undefined || one.from === from)).length
  const more = exposedPortsOf(now).length - mostExposedPorts
  const excluded = [
    ...(now.unprobed?.namespaces ?? []).map((name) => `the namespace ${name}`),
    ...(now.unprobed?.ports ?? []).map((port) => `port ${port}`),
  ]
  const limits = [
    ...(excluded.length > 0 ? [`probes.exclude of the inventory leaves out ${firstFew(excluded)}`] : []),
    ...(more > 0 ? [`${more} more addresses were not tested, because migrate tests at most ${mostExposedPorts}`] : []),
    ...(count('ingress') < mostIngressRequests
      ? []
      : [`migrate tests at most ${mostIngressRequests} rules of ingresses`]),
    ...(count('aggregated-api', 'api-server') < mostExtensions
      ? []
      : [`migrate tests at most ${mostExtensions} aggregated APIs`]),
    ...(count('webhook', 'api-server') < mostExtensions ? [] : [`migrate tests at most ${mostExtensions} webhooks`]),
  ]
  return limits.length === 0 ? [] : [waysTried.unsure(limits.join('; '), tryYourself)]
}

/** Says what can't be compared, if an earlier release made the record. */
export const unrecordedNorthSouth = (before: Facts): Finding =>
  waysCompared.unsure(
    `an earlier release of migrate recorded the state before the move. That record lacks traffic from pods to nodes, ingresses, aggregated APIs, webhooks, and ports ${before.entrances ? 'from inside the cluster' : 'on nodes and load balancers'}`,
    'read the findings about what fails now, and test your applications',
  )
