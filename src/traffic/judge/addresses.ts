/** LoadBalancer Services whose addresses have changed since a record. Pure. */

import type { Service } from '../../access/kube/services.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { serviceOfPod } from '../../cluster/pods/turns.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { destinationOf, nodeAt, podOf } from '../probes/pairs.ts'
import { type AnyPath, hopsOf } from '../probes/path-ends.ts'
import { northSouthPath, type Tried } from './paths.ts'
import type { Edit } from './verdict.ts'

interface Move {
  service: string
  /** Those that it has lost, and those that it has gained. */
  from: string[]
  to: string[]
  /** ServiceLB has handed it over, as a plan with `cilium.loadBalancerPool` says. Or a rollback has handed it back. */
  isPlanned: boolean
}

const assignedTo = ({ addresses = [], externalIps = [] }: Service): string[] =>
  addresses.filter((address) => !externalIps.includes(address))

/** By its pods too, because it publishes a node's external address if there is one. */
const hasServiceLb = (facts: Facts, service: Service): boolean =>
  assignedTo(service).some((address) => nodeAt(facts, address) !== undefined) ||
  facts.kube.pods.some((pod) => !pod.terminating && serviceOfPod(pod) === namespacedName(service))

const balanced = ({ kube }: Facts): Map<string, Service> =>
  new Map(kube.services.filter(({ type }) => type === 'LoadBalancer').map((one) => [namespacedName(one), one]))

export function movesOf(before: Facts, now: Facts): Move[] {
  const earlier = balanced(before)
  return [...balanced(now)].flatMap(([service, is]): Move | [] => {
    const was = earlier.get(service)
    const [from, to] = [was ? assignedTo(was) : [], assignedTo(is)]
    if (!was || from.length === 0 || to.length === 0 || from.some((one) => to.includes(one))) return []
    const [had, has] = [hasServiceLb(before, was), hasServiceLb(now, is)]
    // Within ServiceLB, an address comes and goes with a node's pods.
    return had && has ? [] : { service, from, to, isPlanned: had !== has }
  })
}

const moveAt = (moves: readonly Move[], path: AnyPath): Move | undefined => {
  const { scheme, name } = destinationOf(path)
  return moves.find(
    ({ service, from }) => scheme === 'load-balancer' && from.includes(name) && (path.service ?? service) === service,
  )
}

/** Each client that reached a Service's former address must reach its new one. These paths are as if they had been recorded. */
export function toNewAddresses(recorded: readonly Tried[], moves: readonly Move[]): Tried<'north-south'>[] {
  const paths = recorded.flatMap((path) => {
    if (path.sort !== 'north-south' || path.result !== 'answers') return []
    const addresses = moveAt(moves, path)?.to.filter((one) => one.includes(':') === path.address?.includes(':')) ?? []
    return addresses.map((address) => northSouthPath({ ...path, to: `load-balancer:${address}`, address }))
  })
  return [...new Map(paths.map((one) => [one.key, one])).values()]
}

/** A former address need not answer, and neither need ServiceLB's pods. */
export function movedAway(path: AnyPath, moves: readonly Move[], before: Facts): Edit | null {
  const planned = moves.filter(({ isPlanned }) => isPlanned)
  if (planned.length === 0) return null
  const end = hopsOf(path, before)[0]?.backends[0]?.end
  const served = end?.kind === 'pod' ? serviceOfPod(end.pod) : undefined
  const move = moveAt(planned, path) ?? planned.find(({ service }) => service === served)
  return move ? editOf(move) : null
}

/** The same for a pair whose client is a pod of ServiceLB. */
export function clientMovedAway({ from }: AnyPath, moves: readonly Move[], before: Facts): Edit | null {
  const client = podOf(before, from)
  const move = client && moves.find(({ service, isPlanned }) => isPlanned && service === serviceOfPod(client))
  return move ? editOf(move) : null
}

const editOf = ({ service, to }: Move): Edit => ({ reason: 'moved', why: `${service} has moved to ${to.join(', ')}` })

/** A load balancer withdraws an address when its pods fail. That is no Service that its owner removed. */
export function isWithdrawn(path: Tried<'north-south'>, moves: readonly Move[], now: Facts): boolean {
  const { kind, service: name, address, port } = path
  const service = kind === 'load-balancer' ? balanced(now).get(name ?? '') : undefined
  if (service === undefined || moveAt(moves, path)) return false
  const { addresses = [], ports, localOnly } = service
  if (addresses.includes(address ?? '') || !ports.some((one) => one.port === port)) return false
  return addresses.length === 0 || (!localOnly && nodeAt(now, address) !== undefined)
}
