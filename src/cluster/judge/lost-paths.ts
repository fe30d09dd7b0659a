/** The broken paths for the message of a failed switch, with what Cilium dropped on them. Pure. */

import type { Facts } from '../facts/facts.ts'
import { inFamilyOf } from '../facts/ipv6.ts'
import { namespacedName } from '../pods/namespaced-name.ts'
import { isOfServiceLb } from '../pods/turns.ts'
import type { Drop, Drops, PacketEnd } from '../probes/drops.ts'
import { backendsOf } from '../probes/pair-policies.ts'
import { nodeAddress, type Path, socketText } from '../probes/pairs.ts'
import { protocolOf } from '../probes/path-ends.ts'
import { firstFew } from '../steps/finding.ts'
import { lostSizes, onePerId } from './datagram-findings.ts'
import { isBroken, type Judged, ofSort } from './judge.ts'
import { outcomeText, sourceText } from './way-findings.ts'

export interface LostPath extends Path {
  /** For `flows.accept`. */
  name: string
  protocol: 'TCP' | 'UDP'
  /** For people to read. */
  what: string
  address: string | null
  /** How it fails. */
  how: string
}

export function lostPaths(judged: readonly Judged[]): LostPath[] {
  const lost = judged.filter((one) => isBroken(one) && one.should === 'answer')
  return [
    ...ofSort(lost, 'pair').map((one) => ({ ...one, what: one.to, how: one.outcome })),
    ...ofSort(lost, 'way').map((one) => ({ ...one, how: one.isWithdrawn ? 'address withdrawn' : outcomeText(one) })),
    ...onePerId(ofSort(lost, 'datagram')).map((one) => ({ ...one, how: lostSizes(one) })),
    ...ofSort(lost, 'exit').map((one) => ({
      ...one,
      what: 'a machine outside that the nodes reach',
      how: one.outcome,
    })),
  ].map((one) => ({ ...one, protocol: protocolOf(one) }))
}

/** The Services that a path leads to, each with its port. */
const servicesOf = ({ to, address, port, protocol }: LostPath, { kube }: Facts) =>
  kube.services.flatMap((service) => {
    const isAt = service.clusterIp === address || service.addresses?.includes(address ?? '')
    // No two Services have the same.
    const isNodePort = to.startsWith('node-port:')
    return service.ports
      .filter((one) => one.protocol === protocol && (isNodePort ? one.nodePort === port : isAt && one.port === port))
      .map((served) => ({ service, served }))
  })

/** The destination, and what it may be translated to. */
function endsOf(path: LostPath, now: Facts): PacketEnd[] {
  const { address, port } = path
  const ofServices = servicesOf(path, now).flatMap(({ service, served }) => [
    { address: service.clusterIp, port: served.port },
    ...backendsOf(service, served, now).map(({ end, port }) => ({
      address: end.kind === 'pod' ? end.pod.ip : null,
      port,
    })),
  ])
  const ofHostPort = now.kube.pods
    .filter((pod) => nodeAddress(pod.node ?? '', now) === address)
    .flatMap(({ ip, containerPorts = [] }) =>
      containerPorts.filter(({ hostPort }) => hostPort === port).map((one) => ({ address: ip, port: one.port })),
    )
  return [{ address, port }, ...ofServices, ...ofHostPort].flatMap(({ address, port }) =>
    address === null ? [] : [{ address, port }],
  )
}

/** The drops of a path's packets and their answers. Other pairs are tried at the same time, and policies may forbid those. */
function dropsOn(path: LostPath, drops: readonly Drop[], now: Facts): Drop[] {
  const ends = endsOf(path, now)
  // ServiceLB's pods pass packets on under their own address.
  const pods = now.kube.pods.filter((pod) => !pod.hostNetwork && !isOfServiceLb(pod))
  const ofOthers = new Set(pods.filter((pod) => namespacedName(pod) !== path.from).map(({ ip }) => ip))
  const isOn = (client: PacketEnd, server: PacketEnd) =>
    !ofOthers.has(client.address) &&
    ends.some(({ address, port }) => address === server.address && (server.port === null || port === server.port))
  return drops.filter(({ source, destination }) => isOn(source, destination) || isOn(destination, source))
}

const endText = ({ address, port }: PacketEnd): string => (port === null ? address : socketText(address, port))

const dropsText = (drops: readonly Drop[]): string[] =>
  [...Map.groupBy(drops, ({ node, reason }) => `on ${node}: ${reason}`)].flatMap(([why, group]) =>
    group
      .slice(0, 1)
      .map(
        ({ source, destination }) => `${why} (${group.length}, such as ${endText(source)} -> ${endText(destination)})`,
      ),
  )

function placeOf(path: LostPath, now: Facts): string {
  const { protocol, what, address, port } = path
  const isLocal = servicesOf(path, now).some(({ service }) => service.localOnly && service.clusterIp !== address)
  return `${protocol} to ${what}${address === null ? '' : ` at ${socketText(address, port)}`}${isLocal ? ' (externalTrafficPolicy: Local)' : ''}`
}

/** One line for each destination, with all its sources, and under it what Cilium dropped. */
export function lostPathsText(paths: readonly LostPath[], { drops, unwatched }: Drops, now: Facts): string[] {
  const groups = [...Map.groupBy(paths, (path) => placeOf(path, inFamilyOf(now, path)))].map(([place, group]) => ({
    place,
    group,
    dropped: [...new Set(group.flatMap((path) => dropsOn(path, drops, inFamilyOf(now, path))))],
  }))
  const lines = groups.flatMap(({ place, group, dropped }) => {
    const hows = [...Map.groupBy(group, ({ how }) => how)].map(
      ([how, some]) => `${how} from ${firstFew([...new Set(some.map(sourceText))])}`,
    )
    return [`  ${place}: ${hows.join('; ')}`, ...dropsText(dropped).map((text) => `    Cilium dropped packets ${text}`)]
  })
  if (groups.every(({ dropped }) => dropped.length > 0)) return lines
  const explained = new Set(groups.flatMap(({ dropped }) => dropped))
  const others = dropsText(drops.filter((drop) => !explained.has(drop)))
  const isRefused = groups.some(
    ({ group, dropped }) => dropped.length === 0 && group.some(({ how }) => how === 'refused'),
  )
  const whereElse = isRefused
    ? "Cilium reports no drop when it refuses a Service for which it knows no pod. To check that, run cilium-dbg service list in the Cilium pod of the client's node."
    : 'Look at MTUs, routes and iptables rules.'
  return [
    ...lines,
    unwatched.length > 0
      ? `migrate could not read which packets Cilium dropped on ${firstFew(unwatched)}.`
      : `Cilium reported no drop on ${explained.size > 0 ? 'the other' : 'these'} paths. ${whereElse}`,
    ...(others.length === 0
      ? []
      : [`Cilium dropped other packets, perhaps because policies forbid them, ${firstFew(others)}.`]),
  ]
}
