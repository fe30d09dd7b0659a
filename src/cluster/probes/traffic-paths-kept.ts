/** Compares the paths into and out of the cluster, before and now. */

import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../facts/facts.ts'
import { serviceLbRuns } from '../k3s/service-flags.ts'
import { namespacedName } from '../pods/namespaced-name.ts'
import { about, type Check, firstFew } from '../steps/finding.ts'
import { mostExtensions } from './api-extensions.ts'
import { compared } from './compared.ts'
import { entrancesOf, mostEntrances, outside, pathsFromInside, pathsFromOutside } from './entrances.ts'
import { pathKinds, type TrafficPath } from './facts.ts'
import { foretold, foretoldLosses } from './foretold.ts'
import { mostIngressRequests } from './ingresses.ts'
import { intendedFindings, intentionsOf, isUnintended, orAccept, type Weighed, weighed } from './intended.ts'
import { nodeAt } from './pairs.ts'

/** Why a path is lost, where the facts show it. */
export interface Cause {
  says: string
  fix: string
  /** Only our own attempt is known to suffer, so it warns. */
  isHarmless?: boolean
}
export type Explain = (lost: TrafficPath) => Cause | null

/** `look`: where to begin if the cause is not known. */
const subjects: Record<TrafficPath['kind'], { check: Check; look: string }> = {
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

/** Another pod may stand for its node by now, and another pod may have the host port. */
export function keyOf({ kind, from, fromNode, to, port, what }: Omit<TrafficPath, 'address' | 'outcome'>): string {
  const source = from.includes('/') ? `pod on ${fromNode}` : from
  // One Service may serve several APIs.
  return [kind, source, to, port, from === 'api-server' ? what : ''].join(' ')
}

export const sourceText = ({ from }: Pick<TrafficPath, 'from'>): string =>
  from === outside ? 'your machine' : from === 'api-server' ? 'the API server' : from.replace(/^node:/, '')

export function outcomeText({ kind, address, outcome, status }: TrafficPath): string {
  if (status !== undefined) return `HTTP ${status}`
  return kind === 'ingress' && address === null ? 'this cluster has no such address to test' : outcome
}

/** `host port of edge/gate at 192.0.2.7:443 (timeout from s1, s2)`, once for each destination and outcome. */
function listed(paths: readonly TrafficPath[], outcomeOf = outcomeText): string {
  const placeOf = ({ what, address, port }: TrafficPath) => (address === null ? what : `${what} at ${address}:${port}`)
  const groups = Map.groupBy(paths, (one) => `${placeOf(one)} ${outcomeOf(one)}`)
  return firstFew(
    [...groups.values()].flatMap((group) =>
      group.slice(0, 1).map((one) => `${placeOf(one)} (${outcomeOf(one)} from ${firstFew(group.map(sourceText))})`),
    ),
  )
}

/** A controller that drops a route without pods answers 404. */
const keepsRoute = (now: TrafficPath, before: TrafficPath): boolean =>
  now.kind !== 'ingress' || now.status !== 404 || before.status === 404

/** A load balancer withdraws an address when its pods fail. That is no Service that its owner removed. */
function isWithdrawn({ kind, service: name, address, port }: TrafficPath, facts: Facts): boolean {
  const service = facts.kube.services.find((one) => namespacedName(one) === name)
  if (kind !== 'load-balancer' || service?.type !== 'LoadBalancer') return false
  const { addresses = [], ports, localOnly } = service
  if (addresses.includes(address ?? '') || !ports.some((one) => one.port === port)) return false
  const isOfNode = (one: string | null) => nodeAt(facts, one) !== undefined
  // The Service has moved from ServiceLB to a pool.
  const hasMoved = !serviceLbRuns(facts) && !addresses.some(isOfNode)
  return addresses.length === 0 || (!localOnly && isOfNode(address) && !hasMoved)
}

function lostFindings(lost: readonly Weighed<TrafficPath>[], explain: Explain): Finding[] {
  const explained = lost.map((path) => ({ path, cause: explain(path) }))
  // One cause is one finding, whatever it cuts off.
  return [
    ...Map.groupBy(explained, ({ path, cause }) => (cause ? `${cause.says} ${cause.isHarmless}` : path.kind)).values(),
  ].flatMap((group) =>
    group.slice(0, 1).map(({ path, cause }) => {
      const paths = group.map((one) => one.path)
      const here = subjects[path.kind].check
      const detail = `${paths.length} worked before and ${paths.length === 1 ? 'does' : 'do'} not work now: ${listed(paths)}`
      if (cause === null)
        return here.blocks(`${detail}. The cause is not known`, `${subjects[path.kind].look}. ${orAccept(paths)}`)
      const said = `${cause.says}. ${detail}`
      return cause.isHarmless ? here.warns(said, cause.fix) : here.blocks(said, `${cause.fix}. ${orAccept(paths)}`)
    }),
  )
}

/** Without those whose loss the plan has named. Of those that worked, `withdrawn` have lost their address, and `gone` were not tried. */
type Outcomes = Record<'working' | 'never' | 'gone', TrafficPath[]> &
  Record<'lost' | 'withdrawn' | 'intended', Weighed<TrafficPath>[]>

function outcomesOf(before: Facts, now: Facts, pathsOf: (facts: Facts) => TrafficPath[]): Outcomes {
  const { kept, lost, failing, untried } = compared(pathsOf(before), pathsOf(now), keyOf, keepsRoute)
  const intentions = intentionsOf(before, now)
  const unnamed = (paths: readonly TrafficPath[]) => paths.filter((one) => !foretold(one, now))
  const missing = untried.filter(({ outcome }) => outcome === 'ok')
  const withdrawn = weighed(
    missing.filter((one) => isWithdrawn(one, now)),
    intentions,
  )
  // It was another application that reached them from this node.
  const unseen = lost.filter(intentions.hasNewClient)
  const closed = weighed(
    unnamed(lost).filter((one) => !unseen.includes(one)),
    intentions,
  )
  return {
    working: unnamed(kept),
    never: unnamed([...failing, ...unseen]),
    gone: missing.filter((one) => !isWithdrawn(one, now)),
    lost: closed.filter(isUnintended),
    withdrawn: withdrawn.filter(isUnintended),
    intended: [...closed, ...withdrawn].filter((one) => !isUnintended(one)),
  }
}

/** What worked before and does not now blocks. What did not work before does not, and is not called fine. */
function compare({ working, lost, never, withdrawn, gone, intended }: Outcomes, explain: Explain): Finding[] {
  const ofKinds = pathKinds.flatMap((kind): Finding[] => {
    const isOfKind = (one: TrafficPath) => one.kind === kind
    const here = subjects[kind].check
    const kept = working.filter(isOfKind).length
    // A machine that reaches nothing there says nothing about what the nodes reach. What policies forbid is meant to fail.
    const failing = never.filter((one) => isOfKind(one) && one.from !== outside && !explain(one)?.isHarmless)
    const cause = failing.map(explain).find((one) => one !== null)
    return [
      ...(kept === 0 || [...lost, ...withdrawn].some(isOfKind)
        ? []
        : [here.fine(`${kept} worked before, and still work`)]),
      ...(failing.length === 0
        ? []
        : [
            here.unsure(
              `${failing.length === 1 ? '1 fails, and was' : `${failing.length} fail, and were`} not seen to work before: ${listed(failing)}${cause ? `. ${cause.says}` : ''}`,
              `if these paths should work, ${cause?.fix ?? subjects[kind].look}`,
            ),
          ]),
    ]
  })
  const unreached = never.filter(({ from }) => from === outside)
  const when = (paths: readonly TrafficPath[], finding: () => Finding) => (paths.length === 0 ? [] : [finding()])
  return [
    ...lostFindings(lost, explain),
    ...when(withdrawn, () =>
      subjects['load-balancer'].check.blocks(
        `the Services no longer have these addresses: ${firstFew([...new Set(withdrawn.map(({ what, address }) => `${what} (${address})`))])}`,
        `${subjects['load-balancer'].look}. ServiceLB's pods are kube-system/svclb-*. ${orAccept(withdrawn)}`,
      ),
    ),
    ...[...Map.groupBy(intended, (one) => one.intended).values()].flatMap((some) =>
      some.slice(0, 1).flatMap(({ kind }) => intendedFindings(subjects[kind].check, some)),
    ),
    ...ofKinds,
    ...when(unreached, () =>
      fromOutside.unsure(
        `your machine does not reach ${unreached.length} addresses, and no record shows that it did before: ${listed(unreached)}`,
        tryYourself,
      ),
    ),
    ...when(gone, () =>
      about('ways-tried-again', 'all traffic paths that worked were tested again').warns(
        `${gone.length} of the traffic paths that worked could not be tested again, because a pod or an object is gone or not ready: ${listed(gone, () => 'not tested')}`,
        'make sure that this is intended',
      ),
    ),
  ]
}

const fromOutside = about('reached-from-outside', 'clients outside the cluster reach the cluster')
const tryYourself = 'test these addresses from where your clients are'

/** What the inventory excludes, and what is beyond the limits for large clusters. */
function beyondLimits(now: Facts): Finding[] {
  const count = (kind: TrafficPath['kind'], from?: string) =>
    (now.ways ?? []).filter((one) => one.kind === kind && (from === undefined || one.from === from)).length
  const more = entrancesOf(now).length - mostEntrances
  const excluded = [
    ...(now.unprobed?.namespaces ?? []).map((name) => `the namespace ${name}`),
    ...(now.unprobed?.ports ?? []).map((port) => `port ${port}`),
  ]
  const limits = [
    ...(excluded.length > 0 ? [`probes.exclude of the inventory leaves out ${firstFew(excluded)}`] : []),
    ...(more > 0 ? [`${more} more addresses were not tested, because migrate tests at most ${mostEntrances}`] : []),
    ...(count('ingress') < mostIngressRequests
      ? []
      : [`migrate tests at most ${mostIngressRequests} rules of ingresses`]),
    ...(count('aggregated-api', 'api-server') < mostExtensions
      ? []
      : [`migrate tests at most ${mostExtensions} aggregated APIs`]),
    ...(count('webhook', 'api-server') < mostExtensions ? [] : [`migrate tests at most ${mostExtensions} webhooks`]),
  ]
  return limits.length === 0
    ? []
    : [about('ways-tried', 'every traffic path was tested').unsure(limits.join('; '), tryYourself)]
}

const all = (facts: Facts): TrafficPath[] => [...pathsFromInside(facts), ...pathsFromOutside(facts)]

export const trafficPathsLost = (before: Facts, now: Facts): Outcomes => outcomesOf(before, now, all)

/** The paths from inside, without those that were tried before and never worked. */
function mayHaveWorked(before: Facts, now: Facts): TrafficPath[] {
  const recorded = Map.groupBy(pathsFromInside(before), keyOf)
  return pathsFromInside(now).filter(
    (path) => recorded.get(keyOf(path))?.some(({ outcome }) => outcome === 'ok') ?? true,
  )
}

/** Compares every path. If an earlier release recorded `before`, it says what can't be compared. */
export function trafficPathsKept(before: Facts, now: Facts, explain: Explain): Finding[] {
  const unrecorded = about('ways-compared', 'every traffic path into and out of the cluster was compared').unsure(
    `an earlier release of migrate recorded the state before the move. That record lacks traffic from pods to nodes, ingresses, aggregated APIs, webhooks, and ports ${before.entrances ? 'from inside the cluster' : 'on nodes and load balancers'}`,
    'read the findings about what fails now, and test your applications',
  )
  return [
    ...compare(outcomesOf(before, now, all), explain),
    ...foretoldLosses(mayHaveWorked(before, now), now),
    ...(before.ways ? [] : [unrecorded]),
    ...beyondLimits(now),
  ]
}

/** Compares only what the operator's machine reached. */
export function entrancesKept(before: Facts | null, now: Facts): Finding[] {
  if (!before?.entrances || !now.entrances)
    return [fromOutside.unknown('these addresses were not tested', 'plan and run again')]
  if (before.entrances.length === 0 && !now.unprobed)
    return [fromOutside.fine('no Service or pod has a TCP port for clients outside the cluster')]
  return [...compare(outcomesOf(before, now, pathsFromOutside), () => null), ...beyondLimits(now)]
}
