/** The findings about the paths into and across the cluster. Pure. */

import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, firstFew } from '../../model/steps/finding.ts'
import { mostExtensions } from '../probes/api-extensions.ts'
import { exposedPortsOf, mostExposedPorts, outside } from '../probes/exposed-ports.ts'
import type { TrafficPath } from '../probes/facts.ts'
import { mostIngressRequests } from '../probes/ingresses.ts'
import type { Judged } from './judge.ts'
import { pathsText } from './path-text.ts'
import { edited, forEachWhy, ifAny } from './wording.ts'

const waysCompared = about('ways-compared', 'every traffic path into and out of the cluster was compared')
const waysTried = about('ways-tried', 'every traffic path was tested')
const waysTriedAgain = about('ways-tried-again', 'all traffic paths that worked were tested again')
const addressesMoved = about('addresses-moved', 'Services have moved to their new addresses')
const fromOutside = about('reached-from-outside', 'clients outside the cluster reach the cluster')

type NorthSouth = Judged<'north-south'>

/** Ports that must stay closed: firewall-findings.ts */
export function northSouthFindings(ways: readonly NorthSouth[]): Finding[] {
  const unknown = ways.filter(({ verdict }) => verdict === 'unknown')
  const unreached = unknown.filter(
    ({ from, should, result, outcome }) =>
      from === outside && should === 'unknown' && (result === 'silent' || outcome === 'other'),
  )
  const gone = unknown.filter(({ should, result }) => should === 'answer' && result === 'untried')
  return [
    ...forEachWhy(edited(ways, 'moved'), (why) => addressesMoved.fine(`${why}, as the plan announced`)),
    ...ifAny(unreached, (some) =>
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
