import type { KubePod } from '../../../src/access/kube/facts.ts'
import type { Facts } from '../../../src/model/facts/facts.ts'
import { northSouthToTry } from '../../../src/traffic/judge/list.ts'
import type { TrafficPath } from '../../../src/traffic/probes/facts.ts'
import { nodeAddress } from '../../../src/traffic/probes/pairs.ts'
import { chooseTrafficPaths } from '../../../src/traffic/probes/traffic-paths.ts'
import { someFacts } from '../../support/some-facts.ts'

/** A running pod with its sandbox. */
export function addPod(facts: Facts, namespace: string, name: string, node: string, rest: Partial<KubePod> = {}): void {
  const ip = rest.ip ?? `10.42.9.${facts.kube.pods.length + 2}`
  facts.kube.pods.push({
    namespace,
    name,
    uid: name,
    node,
    phase: 'Running',
    ip,
    hostNetwork: false,
    ready: true,
    owner: null,
    labels: { app: name },
    ports: [8080],
    hostPorts: [],
    waiting: null,
    restarts: 0,
    startedMs: 0,
    ...rest,
  })
  const sandbox = { id: name, namespace, name, uid: name, ready: true, createdMs: 0, ip, netns: `/run/netns/${name}` }
  facts.nodes[node]?.sandboxes?.push(sandbox)
}

/** A pod on each node, and Traefik behind ServiceLB on s1. */
export function defaultK3s(): Facts {
  const facts = structuredClone(someFacts())
  Object.assign(facts.kube, { pods: [], policies: [] })
  for (const node of Object.values(facts.nodes)) {
    node.sandboxes = []
    addPod(facts, 'shop', `web-${node.name}`, node.name)
  }
  addPod(facts, 'kube-system', 'traefik', 's2')
  addPod(facts, 'kube-system', 'svclb', 's1', { ports: [80], hostPorts: [80] })
  facts.kube.services = [
    {
      namespace: 'kube-system',
      name: 'traefik',
      type: 'LoadBalancer',
      clusterIp: '10.43.0.9',
      selector: { app: 'traefik' },
      addresses: [nodeAddress('s1', facts) ?? ''],
      ports: [{ protocol: 'TCP', port: 80, nodePort: 30080, targetPort: 8080 }],
    },
  ]
  return facts
}

/** The facts after each of their paths was tried. */
export function withPaths(facts: Facts, fails: (path: TrafficPath) => boolean = () => false, before?: Facts): Facts {
  const ways = chooseTrafficPaths(facts, before && northSouthToTry(before, facts)).map(
    ({ pathKind: kind, from, fromNode, to, what, port, service }): TrafficPath => {
      const name = to.split(':')[1] ?? ''
      const address = kind === 'load-balancer' ? name : (nodeAddress(name, facts) ?? '10.42.9.2')
      const path = {
        kind,
        from,
        fromNode,
        to,
        what,
        port,
        address,
        ...(service && { service }),
        outcome: 'ok',
      } as const
      return fails(path) ? { ...path, outcome: 'timeout' } : path
    },
  )
  return { ...facts, ways }
}

/** A pod on s1 and on a1, and on a1 a UDP server with a host port, a ClusterIP and a NodePort. */
export function twoNodesWithUdp(): Facts {
  const facts = structuredClone(someFacts())
  facts.nodes = Object.fromEntries(Object.entries(facts.nodes).filter(([name]) => ['s1', 'a1'].includes(name)))
  Object.assign(facts.kube, {
    pods: [],
    policies: [],
    nodes: facts.kube.nodes.filter(({ name }) => name in facts.nodes),
  })
  for (const node of Object.values(facts.nodes)) node.sandboxes = []
  addPod(facts, 'shop', 'web-s1', 's1', { ip: '10.42.0.2' })
  addPod(facts, 'shop', 'web-a1', 'a1', { ip: '10.42.1.2' })
  const containerPorts = [{ name: 'dns', port: 5353, protocol: 'UDP', hostPort: 5353 }]
  addPod(facts, 'shop', 'dns', 'a1', { ip: '10.42.1.3', ports: [], hostPorts: [5353], containerPorts })
  facts.kube.services = [
    {
      namespace: 'shop',
      name: 'dns',
      type: 'NodePort',
      clusterIp: '10.43.0.53',
      selector: { app: 'dns' },
      ports: [{ protocol: 'UDP', port: 53, nodePort: 30053, targetPort: 'dns' }],
    },
  ]
  return facts
}
