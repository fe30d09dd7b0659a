/**
 * What a node's watcher must know of the plan, for node/monitor.awk. Pure.
 *   worked CLIENT SERVER PROTOCOL PORT   it was answered on flannel. `at` is a node, or a pod whose name the node does not know
 *   router WORKLOAD                      it may send such a flow's packets with a source that is not its own
 *   range CIDR                           a policy names it
 */
import ipaddr from 'ipaddr.js'
import type { Facts } from '../facts/facts.ts'
import { blocksOf } from '../policies/ends.ts'
import type { FlowEnd, RecordedFlow } from './facts.ts'
import { podsByWorkload, routersOf, suspectFinder } from './foresee.ts'

export type Planned = Pick<Facts, 'kube' | 'flows'>

/** The monitor names no others. */
const numbers: Readonly<Record<string, number>> = { icmp: 1, tcp: 6, udp: 17, sctp: 132 }

function namesOf({ kind, name }: FlowEnd): string[] {
  if (kind === 'workload') return [`pod:${name}`, 'at']
  return [kind === 'node' ? 'at' : `${kind === 'network' ? 'net' : kind}:${name}`]
}

const workedLines = ({ client, server, protocol, ipv6, port, masqueraded }: RecordedFlow): string[] =>
  [...namesOf(client), ...(masqueraded ? ['at'] : [])].flatMap((from) =>
    namesOf(server).map((to) => `worked ${from} ${to} ${numbers[protocol] ?? 0}${ipv6 ? 'v6' : ''} ${port ?? 0}`),
  )

/** In one form, whatever a policy's owner wrote. */
export const rangesOf = ({ policies }: Facts['kube']): string[] =>
  policies
    .flatMap(blocksOf)
    .flatMap(({ cidr, except }) => [cidr, ...except])
    .filter((cidr) => !cidr.includes('%') && ipaddr.isValidCIDR(cidr))
    .map((cidr) => ipaddr.parseCIDR(cidr).join('/'))

export function watchList({ kube, flows }: Planned): string {
  if (flows === undefined) return ''
  const worked = flows.flows.filter(({ answered }) => answered)
  const suspectsOf = suspectFinder(kube, podsByWorkload(kube, flows))
  const lines = [
    ...worked.flatMap(workedLines),
    ...worked.flatMap((flow) => [...routersOf(flow), ...suspectsOf(flow)]).map((name) => `router ${name}`),
    ...rangesOf(kube).map((cidr) => `range ${cidr}`),
  ]
  return [...new Set(lines)].map((line) => `${line}\n`).join('')
}
