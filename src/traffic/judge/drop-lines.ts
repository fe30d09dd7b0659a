/** What Cilium dropped on the broken paths, for the message of a failed switch. Pure. */

import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { isOfServiceLb } from '../../cluster/pods/turns.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { inFamilyOf } from '../../model/facts/ipv6.ts'
import { firstFew } from '../../model/steps/finding.ts'
import type { Drop, Drops, PacketEnd } from '../probes/drops.ts'
import { nodeAt, type Path, socketText } from '../probes/pairs.ts'
import { hopsOf } from '../probes/path-ends.ts'
import { isBroken, type Judged } from './judge.ts'

type LostPath = Judged<'pair' | 'north-south' | 'datagram' | 'egress'> & Path

/** The destination, and what it may be translated to. At a node's address, ServiceLB's pod may get it first. */
function endsOf(path: LostPath, now: Facts): PacketEnd[] {
  const hops = [path, { ...path, to: `host-port:${nodeAt(now, path.address)}` }].flatMap((one) => hopsOf(one, now))
  const translated = hops.flatMap(({ service, backends }) => [
    ...(service?.ports ?? []).map(({ port }) => ({ address: service?.clusterIp, port })),
    ...backends.map(({ end, port }) => ({ address: end.kind === 'pod' ? end.pod.ip : null, port })),
  ])
  return [path, ...translated].flatMap(({ address, port }) => (address ? { address, port } : []))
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

export function dropLines(judged: readonly Judged[], { drops, unwatched }: Drops, now: Facts): string[] {
  const lost = judged.filter(
    (one): one is LostPath =>
      isBroken(one) && one.should === 'answer' && ['pair', 'north-south', 'datagram', 'egress'].includes(one.sort),
  )
  if (lost.length === 0) return []
  const own = new Set(lost.flatMap((path) => dropsOn(path, drops, inFamilyOf(now, path))))
  if (own.size > 0) return [`On these paths, Cilium dropped packets ${firstFew(dropsText([...own]))}.`]
  if (unwatched.length > 0) return [`migrate could not read which packets Cilium dropped on ${firstFew(unwatched)}.`]
  const whereElse = lost.some((one) => one.sort !== 'datagram' && one.outcome === 'refused')
    ? "Cilium reports no drop when it refuses a Service for which it knows no pod. To check that, run cilium-dbg service list in the Cilium pod of the client's node."
    : 'Look at MTUs, routes and iptables rules.'
  return [
    `Cilium reported no drop on these paths. ${whereElse}`,
    ...(drops.length === 0
      ? []
      : [`Cilium dropped other packets, perhaps because policies forbid them, ${firstFew(dropsText(drops))}.`]),
  ]
}
