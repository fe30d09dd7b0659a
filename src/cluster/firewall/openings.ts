/** What a node's rules close with one datapath, and not with the other. Pure. */

import type { NodeCommand } from '../../engine/model.ts'
import { isInCidr } from '../../model/facts/cidr.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { flannelBridge } from '../flannel/names.ts'
import { backendOf, backends } from '../flannel/network.ts'
import { blocksOf } from '../policies/ends.ts'
import type { Enforcer } from '../policies/enforcers.ts'
import { type Flow, policyVerdict } from '../policies/verdict.ts'
import { routesInBpf, servesServices } from '../values/datapath.ts'
import { isNamed, wordsAt } from '../values/devices.ts'
import { isOn } from '../values/paths.ts'
import { type Datapath, flannelDatapath, type Listener } from './datapath.ts'
import { type Closure, closesAnything, closuresOf, type Firewall, isClosed } from './firewall.ts'
import { clusterAt, howToClose } from './how-to-close.ts'
import { howToCopy, howToPass } from './how-to-copy.ts'
import { type End, type Passage, toListener, toServedPort, withPods } from './passages.ts'
import { openingName, type ServedPort, servedAt } from './served-ports.ts'
import { addressesIn, routedSidesOf, type Side, sidesOf } from './sides.ts'

export type Cause =
  'services' | 'bridge' | 'cluster-ip' | 'host-routing' | 'forward' | 'between-pods' | 'names' | 'tunnel' | 'listener'

/** One of the owner's rules that a finding names. */
export interface NamedRule {
  node: string
  rule: string
  /** What keeps its effect as it is today, if commands can. */
  commands: NodeCommand[]
}

export interface Opening extends NamedRule {
  /** By which it is accepted. */
  name: string
  what: string
  cause: Cause
}

export interface Transition {
  facts: Facts
  from: Datapath
  to: Datapath
  served: readonly ServedPort[]
  /** Now, or once the values file is applied. */
  routesNatively: boolean
  /** null: policies are not enforced all the way. */
  enforcer: Enforcer | null
}

interface Scene extends Transition {
  firewall: Firewall
  side: Side
}

const lost = ({ firewall, from, to }: Scene, before: Passage, after = before): Closure[] =>
  closuresOf(firewall, before, from).filter(({ choice }) => !isClosed(firewall, after, to, choice))

const copying = (scene: Scene, cause: Cause, { base, rule }: Closure): Pick<Opening, 'cause' | 'commands'> => ({
  cause,
  commands: cause === 'forward' || cause === 'names' ? howToCopy(scene, scene.firewall.node, base, rule) : [],
})

/** Cilium's new ports are measured by the port that carries the pods' packets today. */
function ofListeners(scene: Scene): Opening[] {
  const { facts, from, to, firewall, side } = scene
  const former = from.listeners.find(({ protocol }) => protocol === 'udp')
  if (former === undefined) return []
  const keptOut = closuresOf(firewall, toListener(side, former), from).flatMap(({ choice }) => choice.source ?? [])
  // With native routing, the pods of other nodes arrive with their own addresses.
  const admitted = ({ protocol }: Listener) => [
    ...clusterAt(facts, firewall.node, side, keptOut),
    ...(protocol === 'tcp' && scene.routesNatively
      ? to.podRanges.filter((one) => one.includes(':') === (side.family === 'ipv6'))
      : []),
  ]
  return to.listeners
    .filter(({ port }) => !from.isCilium || !from.listeners.some((one) => one.port === port))
    .flatMap((listener) =>
      lost(scene, toListener(side, former), toListener(side, listener)).map(({ rule }) => ({
        node: firewall.node.name,
        name: openingName(facts, { ...listener, address: null }),
        what: `${listener.port}/${listener.protocol} (${listener.what})`,
        rule: rule.text,
        cause: listener.protocol === 'udp' ? 'tunnel' : 'listener',
        commands: howToClose(firewall, side, listener, admitted(listener)),
      })),
    )
}

function isLeftOut({ to: { values }, side }: Scene, { address }: ServedPort): boolean {
  const [devices, ranges] = [wordsAt(values, 'devices'), wordsAt(values, 'nodePort.addresses')]
  if (devices.length > 0 && !isOn(values, 'forceDeviceDetection') && !isNamed(side.link, devices)) return true
  return address === null && ranges.length > 0 && !ranges.some((range) => isInCidr(side.address, range))
}

/** The pod sees the client, or the node that passed it on. Cilium takes neither for the pod's own node. */
function policiesDeny(scene: Scene, served: ServedPort, { choice }: Closure): boolean {
  const { facts, enforcer, side, firewall, from: today } = scene
  const { pods, podPort: port } = served
  if (enforcer === null || pods.length === 0) return false
  const protocol = served.protocol.toUpperCase() as Flow['protocol']
  // A policy may admit a range that the rules keep out.
  const keptOut = facts.kube.policies
    .filter(({ namespace }) => namespace === pods[0]?.namespace)
    .flatMap(blocksOf)
    .flatMap(({ cidr }) => addressesIn(cidr).flatMap(side.strangers.within))
    .filter((source) => isClosed(firewall, toServedPort(side, served), today, { source }))
  const clients = [choice.source ?? '', ...keptOut].map((address): Flow['from'] => ({ kind: 'address', address }))
  if (!served.isLocal) clients.push({ kind: 'node', name: '', addresses: [side.address] })
  return pods.every((pod) =>
    clients.every(
      (from) =>
        policyVerdict(facts.kube, { from, to: { kind: 'pod', pod }, port, protocol }, enforcer).allowed === false,
    ),
  )
}

const toPodBehind = ({ facts, firewall, side }: Scene, served: ServedPort): Passage =>
  toServedPort(side, served, {
    isAlone: facts.kube.nodes.length === 1,
    isOnHost: served.pods.some((pod) => pod.hostNetwork && pod.node === firewall.node.name),
  })

function ofServedPorts(scene: Scene): Opening[] {
  const { facts, from, to, firewall, side } = scene
  const isByCilium = servesServices(to.values)
  function causeOf({ base }: Closure): Cause {
    if (isByCilium) return servesServices(from.values) ? 'host-routing' : 'services'
    return base.isSharedForward ? 'forward' : 'names'
  }
  return servedAt(facts, scene.served, firewall.node.name, side.address).flatMap((served) =>
    lost(scene, toPodBehind(scene, served))
      .filter((closure) => !isByCilium || !(isLeftOut(scene, served) || policiesDeny(scene, served, closure)))
      .map((closure) => ({
        node: firewall.node.name,
        name: openingName(facts, served),
        what: `${served.port}/${served.protocol} (${served.what})`,
        rule: closure.rule.text,
        ...copying(scene, causeOf(closure), closure),
      })),
  )
}

const podDirections: readonly (readonly [End, End])[] = [
  ['pods', 'outside'],
  ['pods', 'nodes'],
  ['pods', 'pods'],
  ['nodes', 'pods'],
  ['outside', 'pods'],
]

function ofPods(scene: Scene): Opening[] {
  const { facts, from, to, firewall, side } = scene
  const tunnel = backends[backendOf(facts)].links?.[Number(side.family === 'ipv6')]
  return podDirections.flatMap((ends) => {
    const [client, server] = ends
    function causeOf({ base }: Closure): Cause {
      if (client === server) return 'between-pods'
      if (ends.includes('outside') && routesInBpf(to.values)) return 'host-routing'
      return base.isSharedForward ? 'forward' : 'names'
    }
    return [flannelBridge, ...(tunnel === undefined || server === 'outside' ? [] : [tunnel])]
      .flatMap((link) => lost(scene, withPods(side, ends, from, link)))
      .map((closure) => ({
        node: firewall.node.name,
        name: `${client} -> open:${server}/any`,
        what: `the way from ${client} to ${server}`,
        rule: closure.rule.text,
        ...copying(scene, causeOf(closure), closure),
      }))
  })
}

function scenesAt(sides: typeof sidesOf, transition: Transition, firewall: Firewall): Scene[] {
  const { facts, from, to } = transition
  const all = closesAnything(firewall) ? sides(facts, firewall.node, [...from.podRanges, ...to.podRanges]) : []
  return all.map((side) => ({ ...transition, firewall, side }))
}

export const openingsOn = (transition: Transition, firewall: Firewall): Opening[] => [
  ...scenesAt(sidesOf, transition, firewall).flatMap((scene) => [...ofListeners(scene), ...ofServedPorts(scene)]),
  ...scenesAt(routedSidesOf, transition, firewall).flatMap(ofPods),
]

/** The reverse: rules that let a pod's packet through a node today, and will stop it. A node's own ports have their own check. */
export function closingRulesOn(transition: Transition, firewall: Firewall): NamedRule[] {
  const { facts, from, to, served } = transition
  const { node } = firewall
  const closing = (scene: Scene, { free, seenBy }: Passage) => lost({ ...scene, from: to, to: from }, { free, seenBy })
  return [
    ...scenesAt(sidesOf, transition, firewall).flatMap((scene) =>
      servedAt(facts, served, node.name, scene.side.address).flatMap((one) => closing(scene, toPodBehind(scene, one))),
    ),
    ...scenesAt(routedSidesOf, transition, firewall).flatMap((scene) => [
      ...closing(scene, withPods(scene.side, ['pods', 'outside'], from, flannelBridge)),
      ...closing(scene, withPods(scene.side, ['nodes', 'pods'], from, flannelBridge)),
    ]),
  ].map(({ base, rule }) => ({ node: node.name, rule: rule.text, commands: howToPass(transition, node, base, rule) }))
}

/** The rules that stop some packet from or to a pod of flannel. If they would not stop it with Cilium, that is an opening. */
export function rulesStoppingPods(facts: Facts, firewall: Firewall): Set<string> {
  const today = flannelDatapath(facts)
  const closures = routedSidesOf(facts, firewall.node, today.podRanges).flatMap((side) =>
    podDirections.flatMap((ends) => closuresOf(firewall, withPods(side, ends, today, flannelBridge), today)),
  )
  return new Set(closures.map(({ rule }) => rule.text))
}
