/** Compares the ports that listened and did not answer the operator's machine, before and now. Pure. */

import { isDeepStrictEqual } from 'node:util'
import type { Finding } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import { howToAccept, isAccepted } from '../facts/accepted.ts'
import type { Facts, NodeFacts } from '../facts/facts.ts'
import { flannelDatapath } from '../firewall/datapath.ts'
import { closesAnything, closuresOf, type Firewall, firewallOf } from '../firewall/firewall.ts'
import { toServedPort } from '../firewall/passages.ts'
import { openingName, type ServedPort, servedPorts } from '../firewall/served-ports.ts'
import { sidesOf } from '../firewall/sides.ts'
import { policiesOf } from '../policies/verdict.ts'
import { about, firstFew } from '../steps/finding.ts'
import { isAnswering, isShut } from './doors.ts'
import type { EntrancesFacts } from './facts.ts'
import { nodeAt, socketText } from './pairs.ts'

type Tried = EntrancesFacts[number]

const check = about('doors-closed', 'ports that were closed are still closed')

const triedIn = ({ doors = [], entrances = [] }: Facts): Tried[] => [...doors, ...entrances]
const socketOf = ({ address, port }: Tried): string => socketText(address, port)
const listed = (doors: readonly Tried[]): string => firstFew(doors.map((one) => `${one.what} at ${socketOf(one)}`))

/** Whether the rules of a node close a port to somebody. Each node's are read once. */
function ruleJudge(facts: Facts): (served: ServedPort, node: NodeFacts) => boolean {
  const datapath = flannelDatapath(facts)
  const firewalls = new Map<NodeFacts, Firewall>()
  return (served, node) => {
    const firewall = firewalls.get(node) ?? firewallOf(node)
    firewalls.set(node, firewall)
    return (
      closesAnything(firewall) &&
      sidesOf(facts, node, datapath.podRanges).some(
        (side) => closuresOf(firewall, toServedPort(side, served, false), datapath).length > 0,
      )
    )
  }
}

/**
 * Not those without a ready pod, or with policies that the owner has changed since. One that failed from inside too, without a
 * rule for it, was broken, and a run may repair it.
 */
function closedEntrances(before: Facts, now: Facts): Tried[] {
  const shut = (before.entrances ?? []).filter(isShut)
  const served = shut.length === 0 ? [] : servedPorts(before).filter(({ protocol }) => protocol === 'tcp')
  const hasRule = ruleJudge(before)
  return shut.filter(({ address, port }) => {
    const node = nodeAt(before, address)
    const behind = served.find(
      (one) => one.port === port && (one.address ?? address) === address && (one.node ?? node) === node,
    )
    if (behind === undefined || !isAnswering(behind, node)) return false
    const failedInside = before.ways?.some(
      (one) => one.address === address && one.port === port && one.outcome !== 'ok',
    )
    const serving = Object.values(before.nodes).filter(({ name }) => (node ?? name) === name)
    if (failedInside !== false && !serving.some((one) => hasRule(behind, one))) return false
    return behind.pods.every((pod) => {
      const [was = [], is] = [before, now].map(({ kube }) => policiesOf(kube.policies, pod, 'Ingress'))
      return was.length === 0 || isDeepStrictEqual(was, is)
    })
  })
}

/** If nothing answered and no node has a rule, the record may be from a machine that had no route to them. */
const wasInReach = (before: Facts): boolean =>
  triedIn(before).some(({ outcome }) => outcome === 'open') ||
  Object.values(before.nodes).some((node) => closesAnything(firewallOf(node)))

/** Says nothing where no port was closed. */
export function doorsKept(before: Facts, now: Facts, { flows }: Pick<Inventory, 'flows'>): Finding[] {
  const closed = new Set([...(before.doors ?? []).filter(isShut), ...closedEntrances(before, now)].map(socketOf))
  const again = triedIn(now).filter((one) => closed.has(socketOf(one)))
  const nameOf = (one: Tried) => openingName(now, { ...one, protocol: 'tcp' })
  const { shut, untried, accepted, opened } = Object.groupBy(again, (one) => {
    if (one.outcome !== 'open') return isShut(one) ? 'shut' : 'untried'
    return isAccepted(nameOf(one), flows?.accept ?? []) ? 'accepted' : 'opened'
  })
  const text = (doors: readonly Tried[]) =>
    `these ports were closed to your machine before, and are open now: ${listed(doors)}`
  return [
    opened &&
      check[wasInReach(before) ? 'blocks' : 'warns'](
        text(opened),
        `close these ports again (docs/firewalls.md#keep-it-closed). If you opened them, or your machine is in another network now, ${howToAccept(opened.map(nameOf))}`,
      ),
    accepted && check.notes(`${text(accepted)} (accepted)`),
    untried &&
      check.unsure(
        `these ports were closed before, and could not be tested now: ${listed(untried)}`,
        'test these ports yourself',
      ),
    shut && !opened
      ? check.fine(`${shut.length} ports did not answer your machine before, and still do not`)
      : undefined,
  ].filter((one) => one !== undefined)
}
