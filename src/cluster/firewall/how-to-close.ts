/** The commands that close a port, which nothing uses yet, to all but the cluster. Pure. */
import ipaddr from 'ipaddr.js'
import { sha256 } from '../../engine/json.ts'
import type { NodeCommand } from '../../engine/model.ts'
import { isInCidr } from '../../model/facts/cidr.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { rulesetNames } from '../netfilter/facts.ts'
import { chainCommands, fromSources, isNft, onLink, type Place, toPort, verdictIn } from './chain-commands.ts'
import type { Listener } from './datapath.ts'
import type { Firewall } from './firewall.ts'
import { closingCommands } from './managers.ts'
import { valuesOf } from './rules.ts'
import type { Side } from './sides.ts'

/** Where the owner closes the node's ports today, or else INPUT of the iptables that Kubernetes uses. */
function inputOf({ node: { netfilter }, chains }: Firewall, { family }: Side): Place {
  const inputs = chains.filter(
    ({ hook, place, conditions }) =>
      hook === 'input' && place.table !== 'nat' && valuesOf(conditions, 'family').every((one) => one === family),
  )
  const backend = rulesetNames.find((name) => /^:KUBE-/m.test(netfilter.rulesets[name] ?? ''))?.split('-')[1] ?? 'nft'
  const program = `${family === 'ipv6' ? 'ip6' : 'ip'}tables-${backend}`
  return (
    inputs.find(({ closers }) => closers.length > 0) ??
    inputs.find(({ place }) => place.program === program && place.table === 'filter') ?? {
      place: { program, table: 'filter', chain: 'INPUT' },
      leading: 0,
    }
  )
}

/**
 * The nodes' addresses. Their network stands for those in it, and for nodes that join later, if the owner lets all of it in today.
 * @param keptOut addresses that the owner's rules stop. Absent: no rule says whom the owner trusts
 */
export function clusterAt({ kube }: Facts, node: NodeFacts, side: Side, keptOut?: readonly string[]): string[] {
  const nodes = kube.nodes.flatMap((one) => (side.family === 'ipv6' ? one.internalIp6 : one.internalIp) || [])
  const own = node.network.links.flatMap(({ addresses }) => addresses).find((one) => one.startsWith(`${side.address}/`))
  if (own === undefined || keptOut === undefined || !nodes.includes(side.address)) return nodes
  const kind = side.family === 'ipv6' ? ipaddr.IPv6 : ipaddr.IPv4
  const network = `${kind.networkAddressFromCIDR(own)}/${own.split('/')[1]}`
  if (keptOut.some((one) => isInCidr(one, network))) return nodes
  return [network, ...nodes.filter((one) => !isInCidr(one, network))]
}

/** The rules are for the side's interface alone, so the node's own pods and programs still reach the port. */
export function howToClose(firewall: Firewall, side: Side, listener: Listener, admitted: string[]): NodeCommand[] {
  const { node } = firewall
  const stranger = { ...listener, source: side.strangers.usual[0] ?? side.address, device: side.link }
  const ofManager = closingCommands(node, admitted, stranger)
  const where = inputOf(firewall, side)
  const { insert, create, append } = chainCommands(node, where)
  const [match, drop] = [`${onLink(where, side.link)} ${toPort(where, listener)}`, verdictIn(where, 'drop')]

  function ofChain(): string {
    if (admitted.length === 0) return insert(`${match} ${drop}`)
    if (admitted.length === 1 || isNft(where)) return insert(`${fromSources(where, admitted, true)} ${match} ${drop}`)
    // iptables can negate only one source.
    const chain = `close-${listener.port}-${sha256(`${match} ${admitted}`).slice(0, 6)}`
    const spare = append(`${fromSources(where, admitted)} ${verdictIn(where, 'return')}`, chain)
    return [create(chain), spare, append(drop, chain), insert(`${match} -j ${chain}`)].join(' && ')
  }
  return (ofManager.length > 0 ? ofManager : [ofChain()]).map((command) => ({ node: node.name, command }))
}
