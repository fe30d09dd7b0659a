import { ciliumLinkOf } from '../../src/cluster/cilium/kept-range.ts'
import { withPodCidr } from '../../src/inventory/move.ts'
import type { Inventory } from '../../src/inventory/schema.ts'
import type { Facts, NodeFacts } from '../../src/model/facts/facts.ts'
import { someFacts, someInventory } from './some-facts.ts'

export const keepInventory: Inventory = {
  ...someInventory,
  cilium: { ...someInventory.cilium, version: '1.19.6', ...withPodCidr('keep') },
}

type Link = NodeFacts['network']['links'][number]

export const veth = (name: string, master: string | null = null): Link => ({
  name,
  kind: 'veth',
  up: true,
  mtu: 1450,
  master,
  vxlanPort: null,
  addresses: [],
})

export function addFile(node: NodeFacts, path: string, text: string | null = null): void {
  node.cni.files[path] = { path, type: 'file', sizeBytes: 1, mode: 0o600, text, sha256: null }
}

/** `someFacts` after the switch of a move in place: Cilium carries the pods, and flannel stands by. */
export function trialFacts(): Facts {
  const facts = someFacts()
  const nodes = Object.values(facts.nodes)
  const annotations = { 'cni-migrate.io/stage': 'trial' }
  for (const [index, node] of nodes.entries()) {
    node.network.links.push(veth(ciliumLinkOf(`${index}a`), 'cni0'), {
      ...veth('cilium_vxlan'),
      kind: 'vxlan',
      vxlanPort: 8473,
    })
    node.handover = {
      keeperRuns: true,
      network: 'cilium',
      decision: 'cilium',
      committed: false,
      adoptsPods: true,
      bridged: [ciliumLinkOf(`${index}a`)],
      tunnels: {},
    }
    node.endpoints = [{ id: 1, pod: `shop/web-${index}`, ready: true, opened: [], shut: [] }]
    addFile(node, `/var/lib/cni/results/cbr0-${index}a-eth0`)
  }
  facts.kube.cilium = {
    ...facts.kube.cilium,
    chart: {
      by: 'helm-chart-object',
      version: '1.19.6',
      values: JSON.stringify({ ipam: { mode: 'kubernetes' }, podAnnotations: annotations }),
    },
    config: { ipam: 'kubernetes', 'routing-mode': 'tunnel', 'tunnel-port': '8473' },
    daemonSet: { desired: 4, ready: 4, updated: 4, generation: 1, observed: 1 },
    agents: nodes.map(({ name }) => ({
      name: `cilium-${name}`,
      node: name,
      ready: true,
      startedMs: 1,
      waiting: null,
      restarts: 0,
      annotations,
    })),
    operatorReady: 1,
    nodes: nodes.map(({ name }, index) => ({ name, podCidrs: [`10.42.${index}.0/24`] })),
    endpoints: facts.kube.pods.map(({ namespace, name, ip }) => ({ namespace, name, ip, state: 'ready' })),
  }
  return facts
}

/** The same after the commit. */
export function keptFacts(): Facts {
  const facts = trialFacts()
  for (const node of Object.values(facts.nodes)) {
    node.network.links = node.network.links.filter(({ name }) => name !== 'cni0' && name !== 'flannel.1')
    for (const link of node.network.links) link.master = null
    node.handover = null
    node.network.routes = []
    node.netfilter.rulesets['ip-nft'] = null
    node.netfilter.ipsets = ''
    node.k3s.flags['flannel-backend'] = { value: 'none', from: 'default' }
    node.k3s.flags['disable-network-policy'] = { value: 'true', from: 'default' }
    node.k3s.cni = { confDir: '/etc/cni/net.d', binDir: '/opt/cni/bin' }
    delete node.cni.files['/run/flannel/subnet.env']
    addFile(node, '/etc/cni/net.d/05-cilium.conflist', '{"name": "cbr0", "plugins": [{"type": "cilium-cni"}]}')
  }
  facts.kube.cilium.chart.values = facts.kube.cilium.chart.values.replace('trial', 'enforcing')
  for (const agent of facts.kube.cilium.agents) agent.annotations = { 'cni-migrate.io/stage': 'enforcing' }
  return facts
}
