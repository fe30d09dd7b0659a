/** What a node's watcher must know of the plan. Pure. */

import ipaddr from 'ipaddr.js'
import { rangesOf as writtenRanges } from '../../cluster/policies/ends.ts'
import { podsByWorkload } from '../../cluster/policies/waiting.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { FlowEnd, RecordedFlow } from './facts.ts'
import { routersOf, suspectFinder } from './foresee.ts'
import type { WatchList } from './requests.ts'

export type Planned = Pick<Facts, 'kube' | 'flows'>

/** The monitor names no others. */
const numbers: Readonly<Record<string, number>> = { icmp: 1, tcp: 6, udp: 17, sctp: 132 }

function namesOf({ kind, name }: FlowEnd): string[] {
  if (kind === 'workload') return [`pod:${name}`, 'at']
  return [kind === 'node' ? 'at' : `${kind === 'network' ? 'net' : kind}:${name}`]
}

const asWorked = ({ client, server, protocol, ipv6, port, masqueraded }: RecordedFlow): WatchList['worked'] =>
  [...namesOf(client), ...(masqueraded ? ['at'] : [])].flatMap((from) =>
    namesOf(server).map((to) => ({
      client: from,
      server: to,
      protocol: `${numbers[protocol] ?? 0}${ipv6 ? 'v6' : ''}`,
      port: port ?? 0,
    })),
  )

/** In one form, whatever a policy's owner wrote. */
export const rangesOf = ({ policies }: Facts['kube']): string[] =>
  writtenRanges(policies)
    .filter((cidr) => !cidr.includes('%') && ipaddr.isValidCIDR(cidr))
    .map((cidr) => ipaddr.parseCIDR(cidr).join('/'))

export function watchList({ kube, flows }: Planned): WatchList {
  if (flows === undefined) return { worked: [], routers: [], ranges: [] }
  const worked = flows.flows.filter(({ answered }) => answered)
  const suspectsOf = suspectFinder(kube, podsByWorkload(kube, flows))
  return {
    worked: [...new Map(worked.flatMap(asWorked).map((one) => [JSON.stringify(one), one])).values()],
    routers: [...new Set(worked.flatMap((flow) => [...routersOf(flow), ...suspectsOf(flow)]))],
    ranges: [...new Set(rangesOf(kube))],
  }
}
