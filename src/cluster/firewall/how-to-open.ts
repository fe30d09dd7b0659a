/** The commands that make a node's own rules accept a range of addresses. Pure. */
import type { NodeFacts } from '../../model/facts/facts.ts'
import { commandOn } from '../host/programs.ts'
import { trustingCommands } from './managers.ts'
import type { OwnNodeRules, OwnPort, Refusal } from './own-node.ts'

function insertion(node: NodeFacts, range: string, { base: { place } }: Refusal): string {
  const { program, table, chain } = place
  const command = commandOn(node, program)
  if (program === 'nft')
    return `${command} insert rule ${table} ${chain} ${range.includes(':') ? 'ip6' : 'ip'} saddr ${range} accept`
  return `${command}${table === 'filter' ? '' : ` -t ${table}`} -I ${chain} -s ${range} -j ACCEPT`
}

/** In the words of ufw or firewalld if it is they that refuse, because they would delete another rule. */
export function howToOpen(node: NodeFacts, range: string, ports: readonly OwnPort[], rules: OwnNodeRules): string {
  const packets = ports.map(({ protocol, port }) => ({ source: range, protocol, port, device: undefined }))
  const [trusting] = packets.map((packet) => trustingCommands(node, [packet])).filter((command) => command !== '')
  const insertions = [...new Set(ports.flatMap(rules.refusals).map((refusal) => insertion(node, range, refusal)))]
  return `on ${node.name}: ${trusting ?? `${insertions.join(' && ')}. Save the rule with your other rules, so that it survives a reboot`}`
}
