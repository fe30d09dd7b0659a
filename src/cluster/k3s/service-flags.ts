import type { Facts } from '../../model/facts/facts.ts'
import { nodesOfRole } from '../../model/steps/step.ts'
import { k3sFlags } from './flags.ts'

/** kube-proxy runs inside K3s on every node. Agents take this flag from the servers. */
export const withoutKubeProxy = { 'disable-kube-proxy': 'true' }

/** With the plus, what else is disabled stays so. */
export const withoutServiceLb = { 'disable+': 'servicelb' }

function someServerLacks(facts: Facts, flags: Readonly<Record<string, string>>): boolean {
  const servers = nodesOfRole(facts, 'server')
  return servers.length === 0 || servers.some((name) => k3sFlags.diff(facts, name, { flags }) !== null)
}

/** Whether any server still has kube-proxy, by its flags. */
export const kubeProxyRuns = (facts: Facts): boolean => someServerLacks(facts, withoutKubeProxy)

export const serviceLbRuns = (facts: Facts): boolean => someServerLacks(facts, withoutServiceLb)

/** Both ports belong to it. */
export interface PortRange {
  first: number
  last: number
}

export const rangeText = ({ first, last }: PortRange): string => `${first}-${last}`

/** From `30000-32767`, `30000+2767` or `30000`, as Kubernetes reads them. null: none of these. */
export function portRangeOf(text: string): PortRange | null {
  const [, from, sign, to] = /^(\d{1,5})(?:([-+])(\d{1,5}))?$/.exec(text.trim()) ?? []
  const first = Number(from)
  const last = sign === '+' ? first + Number(to) : Number(to ?? from)
  return first <= last && last <= 65_535 ? { first, last } : null
}

/** Kubernetes' default. */
export const defaultNodePorts: PortRange = { first: 30_000, last: 32_767 }

/** The range of NodePorts. Where servers differ, it covers that of each. */
export function nodePortsOf(facts: Facts): PortRange {
  const ranges = nodesOfRole(facts, 'server').map(
    (name) => portRangeOf(facts.nodes[name]?.k3s.flags['service-node-port-range']?.value ?? '') ?? defaultNodePorts,
  )
  if (ranges.length === 0) return defaultNodePorts
  return { first: Math.min(...ranges.map(({ first }) => first)), last: Math.max(...ranges.map(({ last }) => last)) }
}

/** The end of the full names of Services. */
export const clusterDomain = (facts: Facts): string =>
  facts.nodes[nodesOfRole(facts, 'server')[0] ?? '']?.k3s.flags['cluster-domain']?.value || 'cluster.local'

/** Whether the servers' files disable ServiceLB, and one of them has not restarted since. */
export const isServiceLbGoing = (facts: Facts): boolean =>
  !serviceLbRuns(facts) &&
  facts.kube.nodes.some(
    ({ name, annotations }) =>
      facts.nodes[name]?.unit.role === 'server' &&
      !/[",=]servicelb[",]/.test(annotations['k3s.io/node-args'] ?? '"servicelb"'),
  )
