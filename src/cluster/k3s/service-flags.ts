import type { Facts } from '../facts/facts.ts'
import { nodesOfRole } from '../steps/step.ts'
import { k3sFlags } from './flags.ts'

/** kube-proxy runs inside K3s on every node. Agents take this flag from the servers. */
export const withoutKubeProxy = { 'disable-kube-proxy': 'true' }

/** Whether any server still has kube-proxy, by its flags. */
export function kubeProxyRuns(facts: Facts): boolean {
  const servers = nodesOfRole(facts, 'server')
  const isOff = (name: string) => k3sFlags.diff(facts, name, { flags: withoutKubeProxy }) === null
  return servers.length === 0 || !servers.every(isOff)
}

/** Kubernetes' default. */
export const defaultNodePorts = '30000-32767'

/** The range of NodePorts, as K3s writes it. */
export function nodePortsOf(facts: Facts): string {
  const [server] = nodesOfRole(facts, 'server')
  return facts.nodes[server ?? '']?.k3s.flags['service-node-port-range']?.value ?? defaultNodePorts
}
