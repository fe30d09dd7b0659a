import type { Facts } from '../facts/facts.ts'
import { nodesOfRole } from '../steps/step.ts'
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

/** Kubernetes' default. */
export const defaultNodePorts = '30000-32767'

/** The range of NodePorts, as K3s writes it. */
export function nodePortsOf(facts: Facts): string {
  const [server] = nodesOfRole(facts, 'server')
  return facts.nodes[server ?? '']?.k3s.flags['service-node-port-range']?.value ?? defaultNodePorts
}
