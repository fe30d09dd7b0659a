/** The commands that make a node's own rules accept some sources at some ports, and nothing else. Pure. */
import type { NodeCommand } from '../../engine/model.ts'
import type { NodeFacts } from '../../model/facts/facts.ts'
import { chainCommands, fromSources, isNft, onLink, toPort, verdictIn } from './chain-commands.ts'
import type { Refusal } from './firewall.ts'
import { openingCommands, trustingCommands } from './managers.ts'
import type { OwnPort } from './own-node.ts'
import type { BaseChain } from './rules.ts'

export const wireguardLink = 'cilium_wg0'

function matchFor(base: BaseChain, port: OwnPort, isIpv6: boolean): string {
  if (port.protocol !== 'icmp') return toPort(base, port)
  const icmp = isIpv6 ? 'icmpv6' : 'icmp'
  return isNft(base) ? `${icmp} type echo-request` : `-p ${icmp} --${icmp}-type echo-request`
}

/** The chains that refuse, without those for which their manager has a command. It would delete another's rule. */
function unmanaged(refusals: readonly Refusal[], isManaged: { ufw: boolean; firewalld: boolean }): BaseChain[] {
  const isOfUfw = ({ chains }: BaseChain) => chains.keys().some((name) => name.startsWith('ufw'))
  const isOfFirewalld = ({ place, chains }: BaseChain) => / firewalld$/.test(place.table) || chains.has('INPUT_ZONES')
  return refusals
    .map(({ base }) => base)
    .filter((base) => !(isManaged.ufw && isOfUfw(base)) && !(isManaged.firewalld && isOfFirewalld(base)))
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
  return ports
    .flatMap((port) => {
      const { ufw, firewalld } = openingCommands(node, sources, { ...port, device })
      const insertions = unmanaged(refusals(port), { ufw: ufw.length > 0, firewalld: firewalld.length > 0 }).map(
        (base) =>
          chainCommands(node, base).insert(
            `${device === wireguardLink ? onLink(base, device) : fromSources(base, sources)} ${matchFor(base, port, isIpv6)} ${verdictIn(base, 'accept')}`,
          ),
      )
      return [...ufw, ...firewalld, ...insertions]
    })
    .map((command) => ({ node: node.name, command }))
}

/**
 * For a finding that names every port.
 * @param refusals of `port`, which stands for them all
 */
export function howToTrust(
  node: NodeFacts,
  range: string,
  port: OwnPort,
  refusals: readonly Refusal[] = [],
): NodeCommand[] {
  const ofManagers = trustingCommands(node, { ...port, source: range, device: undefined })
  const isManaged = ofManagers.length > 0
  const insertions = unmanaged(refusals, { ufw: isManaged, firewalld: isManaged }).map((base) =>
    chainCommands(node, base).insert(`${fromSources(base, [range])} ${verdictIn(base, 'accept')}`),
  )
  return [...ofManagers, ...insertions].map((command) => ({ node: node.name, command }))
}
