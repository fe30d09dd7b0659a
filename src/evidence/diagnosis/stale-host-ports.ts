import { staleOf } from '../../changes/cleanup/stale-host-ports.ts'
import { lostValues } from '../../cluster/values/lost-values.ts'
import { diagnosed, notFound, point, type Rule } from './diagnosis.ts'

export const staleHostPorts: Rule = {
  id: 'stale-host-ports',
  move: 'unknown',
  judge({ facts }) {
    // They follow from that loss, and would come back until it is repaired.
    if (lostValues(facts, true)['cni.configMap']) return notFound
    const byNode = Object.values(facts.nodes).map((node) => ({ node: node.name, stale: staleOf(facts, node) }))
    const notMeasured = byNode
      .filter(({ stale }) => stale === null)
      .map(({ node }) => `host ports of deleted pods on ${node}: its containerd did not list the running pods`)
    const found = byNode.flatMap(({ node, stale }) => (stale && stale.entries > 0 ? [{ node, ...stale }] : []))
    if (found.length === 0) return { ...notFound, notMeasured }
    const entries = found.reduce((sum, one) => sum + one.entries, 0)
    const ports = [...new Set(found.flatMap((one) => one.ports))].sort((a, b) => a - b)
    const blocked = facts.kube.pods.filter(
      ({ phase, hostPorts }) => phase === 'Running' && hostPorts.some((port) => ports.includes(port)),
    )
    const diagnosis = {
      title: 'host ports forward to deleted pods',
      what: 'The chain CNI-HOSTPORT-DNAT still has rules of deleted pods. These rules come first, and send connections to an address that no longer exists. A running pod with the same port gets no connections.',
      where: found.map(({ node, ports: own }) => `node ${node}: ${own.join(', ')}`),
      figures: [
        { what: 'host port rules of deleted pods', value: entries, unit: 'rules' },
        { what: 'running pods whose host port has a stale rule', value: blocked.length, unit: 'count' },
      ],
      points: [
        point('host port rules of deleted pods are still there', true, `${entries}, ports ${ports.join(', ') || '-'}`),
        point(
          'a running pod uses one of these ports',
          blocked.length > 0,
          blocked.map(({ namespace, name }) => `${namespace}/${name}`).join(', ') || 'none',
        ),
      ],
      disproof: '`crictl pods` lists the sandbox ids that these rules name',
      advice: [{ text: 'Remove these rules, and nothing else. The plan has a step for it.', command: 'migrate plan' }],
      source: 'rancher/rke#3440; cilium#38083',
    } as const
    return diagnosed(diagnosis, notMeasured)
  },
}
