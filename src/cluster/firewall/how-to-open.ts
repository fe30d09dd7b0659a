/** The commands that make a node's own rules accept some sources at some ports, and nothing else. Pure. */
import type { NodeCommand } from '../../engine/model.ts'
import type { NodeFacts } from '../../model/facts/facts.ts'
import { chainCommands, fromSources, isNft, onLink, toPort, verdictIn } from './chain-commands.ts'
import type { Refusal } from './firewall.ts'
import { type ManagerCommands, openingCommands, trustingCommands } from './managers.ts'
import type { OwnPort } from './own-node.ts'
import type { BaseChain } from './rules.ts'

export const wireguardLink = 'cilium_wg0'

function matchFor(base: BaseChain, port: OwnPort, isIpv6: boolean): string {
  if (port.protocol !== 'icmp') return toPort(base, port)
  const icmp = isIpv6 ? 'icmpv6' : 'icmp'
  return isNft(base) ? `${icmp} type echo-request` : `-p ${icmp} --${icmp}-type echo-request`
}

/** The managers' commands, and a rule in each other chain that refuses. A manager would delete another's rule. */
function accepting(
  node: NodeFacts,
  { ufw, firewalld }: ManagerCommands,
  refusals: readonly Refusal[],
  matchIn: (base: BaseChain) => string,
): NodeCommand[] {
  const isOfUfw = ({ chains }: BaseChain) => chains.keys().some((name) => name.startsWith('ufw'))
  const isOfFirewalld = ({ place, chains }: BaseChain) => / firewalld$/.test(place.table) || chains.has('INPUT_ZONES')
  const insertions = refusals
    .filter(({ base }) => !(ufw.length > 0 && isOfUfw(base)) && !(firewalld.length > 0 && isOfFirewalld(base)))
    .map(({ base }) => chainCommands(node, base).insert(`${matchIn(base)} ${verdictIn(base, 'accept')}`))
  return [...ufw, ...firewalld, ...insertions].map((command) => ({ node: node.name, command }))
}

/**
 * @param sources of one family
 * @param device on which their packets arrive. Absent: each pod has its own. A rule names only WireGuard's, because outside it
 *   anyone can forge a node's address
 */
export function howToOpen(
  node: NodeFacts,
  sources: readonly string[],
  ports: readonly OwnPort[],
  refusals: (port: OwnPort) => Refusal[],
  device?: string,
): NodeCommand[] {
  const isIpv6 = sources.some((one) => one.includes(':'))
  const from = (base: BaseChain) => (device === wireguardLink ? onLink(base, device) : fromSources(base, sources))
  return ports.flatMap((port) => {
    const ofManagers = openingCommands(node, sources, { ...port, device })
    return accepting(node, ofManagers, refusals(port), (base) => `${from(base)} ${matchFor(base, port, isIpv6)}`)
  })
}

/**
 * For a finding that names every port.
 * @param refusals of `port`, which stands for them all
 */
export function howToTrust(node: NodeFacts, range: string, port: OwnPort, refusals: Refusal[] = []): NodeCommand[] {
  const ofManagers = trustingCommands(node, { ...port, source: range, device: undefined })
  return accepting(node, ofManagers, refusals, (base) => fromSources(base, [range]))
}
