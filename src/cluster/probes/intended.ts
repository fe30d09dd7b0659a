/**
 * Whether the owner meant a path to fail: they accepted that by name, closed it with a policy, or stopped its application. Every
 * comparison asks here before it calls a path lost. Pure.
 */
import { podsBehind } from '../../access/kube/services.ts'
import type { Finding } from '../../engine/model.ts'
import { howToAccept, isAccepted } from '../facts/accepted.ts'
import type { Facts } from '../facts/facts.ts'
import { inFamilyOf } from '../facts/ipv6.ts'
import { namespacedName } from '../pods/namespaced-name.ts'
import { hasEnded } from '../pods/readiness.ts'
import { flowNameOf } from '../pods/workload.ts'
import { changedRules, closedSince } from '../policies/changed-since.ts'
import { isUnderRules } from '../policies/cilium-rules.ts'
import { type About, firstFew } from '../steps/finding.ts'
import { type AnyPath, destinationOf, hopsOf, legsOf, protocolOf } from './path-ends.ts'
import { isDns } from './representatives.ts'

export interface Intentions {
  /** As `flows.accept` takes it: `outside -> shop/web:30080/tcp` */
  nameOf(path: AnyPath): string
  /** Whether `flows.accept` has its name, or that of its flow, which ends behind the Service. */
  isLossAccepted(path: AnyPath): boolean
  /** null: nothing shows that it is meant to fail. */
  whyClosed(path: AnyPath): string | null
  /** Whether a changed policy of Cilium's own kinds may let it through. */
  mayBeOpened(path: AnyPath): boolean
  /** Whether its client's workload was not there before. */
  hasNewClient(path: AnyPath): boolean
}

function endName(end: string): string {
  const [namespace = '', name] = end.split('/')
  return end.startsWith('node:') ? 'nodes' : name === undefined ? end : flowNameOf({ namespace, name })
}

const nameWith = (path: AnyPath, server: string, port: number): string =>
  `${endName(path.from)} -> ${server}:${port}/${protocolOf(path).toLowerCase()}${path.ipv6 ? '6' : ''}`

/** Pods that are not ready count: the network may be why. */
const hasPods = ({ kube }: Facts, name: string): boolean =>
  kube.services.some(
    (one) =>
      namespacedName(one) === name && podsBehind(kube.pods, one).some((pod) => !pod.terminating && !hasEnded(pod)),
  )

export function intentionsOf(before: Facts, now: Facts): Intentions {
  const closedBy = closedSince(before, now)
  const rules = Object.values(changedRules(before, now)).flat()
  const workloads = new Set(before.kube.pods.map(flowNameOf))
  const flowsOf = (path: AnyPath) => legsOf(path, inFamilyOf(now, path)).flat()

  function nameOf(path: AnyPath): string {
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

  function isLossAccepted(path: AnyPath): boolean {
    const isNamed = (name: string) => isAccepted(name, now.accepted ?? [])
    const { backends = [] } = hopsOf(path, now).at(-1) ?? {}
    return (
      isNamed(nameOf(path)) ||
      (backends.length > 0 &&
        backends.every(({ end, port }) => end.kind === 'pod' && isNamed(nameWith(path, flowNameOf(end.pod), port))))
    )
  }

  function whyClosed(path: AnyPath): string | null {
    if (isLossAccepted(path)) return 'You accepted this loss'
    const stopped = hopsOf(path, before)
      .flatMap(({ service }) => (service && !isDns(service) ? namespacedName(service) : []))
      .find((name) => hasPods(before, name) && !hasPods(now, name))
    return stopped ? `The application behind ${stopped} was scaled to 0 or removed` : closedBy(flowsOf(path))
  }

  return {
    nameOf,
    isLossAccepted,
    whyClosed,
    mayBeOpened: (path) => rules.length > 0 && flowsOf(path).some((flow) => isUnderRules(now.kube, flow, rules)),
    hasNewClient: ({ from }) => from.includes('/') && !workloads.has(endName(from)),
  }
}

/** A path that fails. `intended`: why it is meant to. */
export type Weighed<Tried> = Tried & { name: string; intended: string | null }

export const weighed = <Tried extends AnyPath>(
  paths: readonly Tried[],
  { nameOf, whyClosed }: Intentions,
): Weighed<Tried>[] => paths.map((path) => ({ ...path, name: nameOf(path), intended: whyClosed(path) }))

export const isUnintended = ({ intended }: Weighed<unknown>): boolean => intended === null

/** A finding shows only three names, and a loss for clients outside the cluster matters most. */
function outsideFirst(paths: readonly { name: string }[]): string[] {
  const isOutside = (name: string) => Number(name.startsWith('outside '))
  return [...new Set(paths.map(({ name }) => name))].toSorted((a, b) => isOutside(b) - isOutside(a))
}

/** One warning for each reason. */
export const intendedFindings = (check: About, paths: readonly Weighed<unknown>[]): Finding[] =>
  [...Map.groupBy(paths, ({ intended }) => intended)].flatMap(([why, some]) =>
    why === null ? [] : check.warns(`no answer on these connections: ${firstFew(outsideFirst(some))}. ${why}`),
  )

/** Of more clients, all are suggested. */
const namedClients = 3
/** When more are lost, the network is at fault. */
const mostNames = 10

/** The end of a finding's advice. */
export function orAccept(paths: readonly { name: string }[]): string {
  const byServer = Map.groupBy(new Set(paths.map(({ name }) => name)), (name) => name.replace(/^\S+/, '*'))
  const names = [...byServer].flatMap(([all, some]) => (some.length > namedClients ? all : some))
  const which = names.length > mostNames ? `the first ${mostNames}` : names.length === 1 ? 'it' : 'them'
  return `To accept the loss of ${which}, ${howToAccept(names.slice(0, mostNames))}`
}
