/** Firewalled ports: ports that listen, and that a node's own rules close to somebody. Tried from the operator's machine. */
import { isIP } from 'node:net'
import { z } from 'zod'
import type { Connect } from '../../access/tcp.ts'
import { flannelDatapath } from '../../cluster/firewall/datapath.ts'
import { closesAnything, closuresOf, firewallOf } from '../../cluster/firewall/firewall.ts'
import { type Passage, toListener, toServedPort } from '../../cluster/firewall/passages.ts'
import { type ServedPort, servedAt, servedPorts } from '../../cluster/firewall/served-ports.ts'
import { sidesOf } from '../../cluster/firewall/sides.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { chooseExposedPorts, isShut, tryAddress } from './exposed-ports.ts'
import { triedAddressSchema } from './facts.ts'
import { nodeAddress } from './pairs.ts'
import { isExcluded, isWary } from './spared.ts'

/** `to` as in a pair. */
export const firewalledPortsSchema = z.array(triedAddressSchema.extend({ to: z.string() }))
export type TriedFirewalledPort = z.infer<typeof firewalledPortsSchema>[number]
type FirewalledPort = Omit<TriedFirewalledPort, 'outcome'>

declare module '../../model/facts/facts.ts' {
  interface Facts {
    /** Present only if they were asked for when these facts were read. */
    doors?: TriedFirewalledPort[]
  }
}

/** On each node. A host may ban who knocks at many ports, and a firewall that is off shows at any of them. */
const most = { ofHost: 2, ofPods: 1 }

function firewalledPortsOf(
  facts: Facts,
  node: NodeFacts,
  served: readonly ServedPort[],
  isTried: (firewalled: FirewalledPort) => boolean,
): FirewalledPort[] {
  const firewall = firewallOf(node)
  if (!closesAnything(firewall)) return []
  // What the owner meant to close, whichever network runs by now.
  const datapath = flannelDatapath(facts)
  const sides = sidesOf(facts, node, datapath.podRanges)
  const sideAt = (address?: string | null) => sides.find((one) => one.address === address)
  const side = sideAt(node.address) ?? sideAt(node.host.uplink?.address) ?? sideAt(nodeAddress(node.name, facts))
  if (side === undefined) return []
  // The operator's machine is known to reach the inventory's address, also through NAT.
  const address = isIP(node.address) === 0 ? side.address : node.address
  /** First those that are closed to most: the operator may be among the neighbours. */
  const best = (count: number, doors: readonly (FirewalledPort & { passage: Passage })[]): FirewalledPort[] =>
    doors
      .map(({ passage, ...firewalled }) => {
        const certain = closuresOf(firewall, passage, datapath).filter(({ choice }) => !choice.assumed?.length)
        const sources = certain.map(({ choice }) => choice.source ?? '')
        return {
          firewalled,
          rank: Math.sign(sources.length) + side.strangers.usual.filter((one) => sources.includes(one)).length,
        }
      })
      .filter(
        ({ firewalled, rank }) =>
          rank > 0 && !isExcluded(facts, firewalled) && !isWary(facts, firewalled) && !isTried(firewalled),
      )
      .toSorted((a, b) => b.rank - a.rank)
      .slice(0, count)
      .map(({ firewalled }) => firewalled)
  const listening = (node.network.tcpListeners ?? []).filter((one) => ['*', side.address].includes(one.address))
  const ofHost = [...new Set(listening.map(({ port }) => port))].map((port) => {
    const passage = toListener(side, { protocol: 'tcp', port })
    return { what: `port of ${node.name}`, to: `node:${node.name}`, address, port, passage }
  })
  const ofPods = servedAt(facts, served, node.name, side.address)
    .filter((one) => one.protocol === 'tcp' && one.address === null && isAnswering(one, node.name))
    .map((one) => {
      const to = `${one.node === null ? 'node-port' : 'host-port'}:${node.name}`
      return { what: one.what, to, address, port: one.port, passage: toServedPort(side, one) }
    })
  return [...best(most.ofHost, ofHost), ...best(most.ofPods, ofPods)]
}

/** Whether a pod is ready behind a port. @param node undefined: the address is of none */
export const isAnswering = ({ pods, isLocal }: ServedPort, node: string | undefined): boolean =>
  pods.some((pod) => pod.ready && (!isLocal || node === undefined || pod.node === node))

/** None on a node without such rules, and none that is tried as an exposed port anyway. */
function chooseFirewalledPorts(facts: Facts): FirewalledPort[] {
  const served = servedPorts(facts)
  let entrances: ReturnType<typeof chooseExposedPorts> | undefined
  function isTried({ address, port }: FirewalledPort): boolean {
    entrances ??= chooseExposedPorts(facts)
    return entrances.some((one) => one.address === address && one.port === port)
  }
  return Object.values(facts.nodes).flatMap((node) => firewalledPortsOf(facts, node, served, isTried))
}

/** @param before its firewalled ports are tried again, whatever has become of their rules, unless their node has left */
export function readFirewalledPorts(facts: Facts, tryTo: Connect, before?: Facts): Promise<TriedFirewalledPort[]> {
  const isStillMeant = (firewalled: FirewalledPort) =>
    firewalled.to.replace(/^[^:]*:/, '') in facts.nodes && !isExcluded(facts, firewalled)
  const doors =
    before === undefined ? chooseFirewalledPorts(facts) : (before.doors ?? []).filter(isShut).filter(isStillMeant)
  return Promise.all(
    doors.map(async ({ what, to, address, port }) => ({
      what,
      to,
      address,
      port,
      // Only a record must prove its silence.
      ...(before ? { outcome: await tryTo(address, port, false) } : await tryAddress(tryTo, address, port, false)),
    })),
  )
}
