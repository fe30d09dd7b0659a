/**
 * Whether the owner meant a path to fail: they accepted that by name, closed it with a policy, or stopped its application. Pure.
 */
import { podsOfService } from '../../access/kube/services.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { hasEnded } from '../../cluster/pods/readiness.ts'
import { flowNameOf } from '../../cluster/pods/workload.ts'
import { changedRules, closedSince } from '../../cluster/policies/changed-since.ts'
import { isUnderRules } from '../../cluster/policies/cilium-rules.ts'
import { isAccepted } from '../../model/facts/accepted.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { inFamilyOf } from '../../model/facts/ipv6.ts'
import { destinationOf } from '../probes/pairs.ts'
import { type AnyPath, hopsOf, legsOf, protocolOf } from '../probes/path-ends.ts'
import { isDns } from '../probes/representatives.ts'

function endName(end: string): string {
  const [namespace = '', name] = end.split('/')
  return end.startsWith('node:') ? 'nodes' : name === undefined ? end : flowNameOf({ namespace, name })
}

const nameWith = (path: AnyPath, server: string, port: number): string =>
  `${endName(path.from)} -> ${server}:${port}/${protocolOf(path).toLowerCase()}${path.ipv6 ? '6' : ''}`

/** Pods that are not ready count: the network may be why. */
const hasPods = ({ kube }: Facts, name: string): boolean =>
  podsOfService(kube, name).some((pod) => !pod.terminating && !hasEnded(pod))

export const acceptedLoss = 'You accepted this loss'

/** Whether a path's client is of a workload that was not there before. */
export function newClientFinder(before: Facts): (path: AnyPath) => boolean {
  const workloads = new Set(before.kube.pods.map(flowNameOf))
  return ({ from }) => from.includes('/') && !workloads.has(endName(from))
}

export function intentionsOf(before: Facts, now: Facts) {
  const closedBy = closedSince(before, now)
  const rules = Object.values(changedRules(before, now)).flat()
  const flowsOf = (path: AnyPath) => legsOf(path, inFamilyOf(now, path)).flat()

  /** As `flows.accept` takes it: `outside -> shop/web:30080/tcp` */
  function nameOf(path: AnyPath): string {
    if (path.flow !== undefined) return path.flow
    const { scheme, name } = destinationOf(path)
    if (scheme === 'pod' || scheme === 'node') return nameWith(path, endName(path.to), path.port)
    if (!['host-port', 'node-port', 'load-balancer'].includes(scheme)) return nameWith(path, name, path.port)
    const { service, backends } = hopsOf(path, now).at(-1) ?? hopsOf(path, before).at(-1) ?? {}
    const end = backends?.[0]?.end
    return nameWith(
      path,
      service ? namespacedName(service) : end?.kind === 'pod' ? flowNameOf(end.pod) : name,
      path.port,
    )
  }

  /** Whether `flows.accept` has its name, or that of its flow, which ends behind the Service. */
  function isLossAccepted(path: AnyPath): boolean {
    const isNamed = (name: string) => isAccepted(name, now.accepted ?? [])
    const { backends = [] } = hopsOf(path, now).at(-1) ?? {}
    return (
      isNamed(nameOf(path)) ||
      (backends.length > 0 &&
        backends.every(({ end, port }) => end.kind === 'pod' && isNamed(nameWith(path, flowNameOf(end.pod), port))))
    )
  }

  /** null: nothing shows that it is meant to fail. */
  function whyClosed(path: AnyPath): string | null {
    if (isLossAccepted(path)) return acceptedLoss
    // The Service may be gone, or have a new address.
    const stopped = [before, now]
      .flatMap((facts) => hopsOf(path, facts))
      .flatMap(({ service }) => (service && !isDns(service) ? namespacedName(service) : []))
      .find((name) => hasPods(before, name) && !hasPods(now, name))
    return stopped ? `The application behind ${stopped} was scaled to 0 or removed` : closedBy(flowsOf(path))
  }

  return {
    nameOf,
    isLossAccepted,
    whyClosed,
    /** Whether a changed policy of Cilium's own kinds may let it through. */
    mayBeOpened: (path: AnyPath) =>
      rules.length > 0 && flowsOf(path).some((flow) => isUnderRules(now.kube, flow, rules)),
    hasNewClient: newClientFinder(before),
  }
}
