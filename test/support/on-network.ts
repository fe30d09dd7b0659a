import type { NodeFacts } from '../../src/model/facts/facts.ts'
import { someFacts } from './some-facts.ts'

/** The usual facts, with another of K3s' networks. */
export function onNetwork(backend: string, { dualStack = false } = {}, facts = someFacts()) {
  const flag = (value: string) => ({ value, from: '/etc/rancher/k3s/config.yaml' })
  for (const { unit, k3s } of Object.values(facts.nodes)) {
    if (unit.role !== 'server') continue
    k3s.flags['flannel-backend'] = flag(backend)
    if (dualStack) k3s.flags['cluster-cidr'] = flag('10.42.0.0/16,fd00:42::/56')
  }
  for (const { network } of backend === 'host-gw' ? Object.values(facts.nodes) : [])
    network.routes = network.routes.map((route) => {
      const peer = facts.kube.nodes.find(({ podCidr }) => route.startsWith(`${podCidr} via `))
      return peer ? `${peer.podCidr} via ${peer.internalIp} dev eth0` : route
    })
  for (const [at, node] of facts.kube.nodes.entries()) {
    node.annotations['flannel.alpha.coreos.com/backend-type'] = backend.replace('-native', '')
    if (dualStack)
      Object.assign(node, { internalIp6: `fd00:77::${at + 1}`, podCidr6: `fd00:42:${at ? `0:${at}:` : ''}:/64` })
  }
  if (dualStack) for (const pod of facts.kube.pods) pod.ip6 = pod.ip?.replace(/10\.42\.(\d+)\./, 'fd00:42:0:$1::')
  return facts
}

/** The same, with what K3s, flannel and the nodes then say. Pre-flight blocks nothing. */
export function runningOn(backend: string, options: { dualStack?: boolean } = {}) {
  const facts = onNetwork(backend, options)
  for (const { name, annotations, internalIp, internalIp6 } of facts.kube.nodes) {
    const { unit, k3s, network, kernel } = facts.nodes[name] as Required<NodeFacts>
    const args = ['flannel-backend', 'cluster-cidr'].flatMap((key) => [`--${key}`, k3s.flags[key]?.value])
    annotations['k3s.io/node-args'] = JSON.stringify([unit.role, ...args])
    annotations['flannel.alpha.coreos.com/public-ip'] = internalIp
    if (internalIp6) network.links[0]?.addresses.push(`${internalIp6}/64`)
    kernel.btf = true
  }
  return facts
}
