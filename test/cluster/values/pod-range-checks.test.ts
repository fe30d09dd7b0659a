import { expect, test } from 'vitest'
import { podsInRange, rangesFree } from '../../../src/cluster/values/pod-range-checks.ts'
import { parseMove, withPodCidr } from '../../../src/inventory/move.ts'
import { cilium, eachIsTold, found, on } from '../../runbooks/spoiled.ts'
import { routedFacts } from '../../support/routed-facts.ts'
import { podCidr, someFacts, someInventory } from '../../support/some-facts.ts'

eachIsTold([
  ['the pod range is in use', cilium({ ...withPodCidr('10.43.0.0/16') }), 'blocks', /overlaps K3s' service-cidr/],
  ['the pod range is too small', cilium({ ...withPodCidr('10.52.0.0/23') }), 'blocks', /room for 2 nodes.* has 4/],
  ['the pod range has no room for more nodes', cilium({ ...withPodCidr('10.52.0.0/22') }), 'warns', /room for 4 nodes/],
  [
    // cilium#15881
    'kubelets that accept 500 pods need a larger part',
    (facts, inventory) => {
      Object.assign(inventory.cilium, withPodCidr('10.52.0.0/22'))
      for (const node of facts.kube.nodes) node.mostPods = 500
    },
    'blocks',
    /room for 2 nodes \(each needs a \/23\), and the cluster has 4/,
  ],
  ["the tunnel port is flannel's", cilium({ tunnelPort: 8472 }), 'blocks', /flannel uses UDP port 8472.*stay down/],
  [
    'another program uses the tunnel port',
    (facts, inventory) => {
      inventory.cilium.tunnelPort = 4789
      on('s2', (node) => node.network.udpPorts.push(4789))(facts)
    },
    'blocks',
    /another program uses UDP port 4789/,
  ],
])

test("a node that does not tell its VXLANs' ports is judged by which of them are up", () => {
  const judged = (up: boolean) =>
    found(
      on('s2', ({ network }) => {
        const link = { kind: 'vxlan', mtu: 1500, master: null, vxlanPort: null, addresses: [] }
        network.links.push({ ...link, name: 'cilium_vxlan', up })
        network.udpPorts.push(8473)
      }),
    ).filter(({ id }) => id === 'ranges-free')
  expect(judged(true)).toEqual([])
  expect(judged(false)).toMatchObject([{ level: 'blocks', detail: expect.stringContaining('another program') }])
})

test("allows flannel's port with --order flannel-first, because flannel is gone before Cilium starts", () => {
  expect(found(cilium({ tunnelPort: 8472 }), 'flannel-first')).toEqual([])
})

test("podsInRange blocks when the inventory's pod range is not Cilium's", () => {
  expect(podsInRange(routedFacts('tunnel'), parseMove(podCidr))).toMatchObject([{ level: 'fine' }])
  expect(podsInRange(routedFacts('tunnel'), parseMove('10.99.0.0/16'))[0]).toMatchObject({
    level: 'blocks',
    target: 's1',
    detail: "the node's pod range 10.52.0.0/24 is outside 10.99.0.0/16",
  })
})

test("a VPN's default routes and flannel's own routes are no overlap", () => {
  const facts = someFacts()
  facts.nodes.s1?.network.routes.push('0.0.0.0/1 via 10.8.0.1 dev tun0')
  expect(rangesFree(facts, someInventory, true)).toMatchObject([{ level: 'fine' }])
  const same = { ...someInventory, cilium: { ...someInventory.cilium, ...withPodCidr('10.42.0.0/16') } }
  expect(rangesFree(facts, same, true).filter(({ detail }) => !detail.includes('cluster-cidr'))).toEqual([])
})

test.each([
  [['10.0.0.0/8 via 10.0.0.1 dev enp7s0'], '10.52.0.0/16', ['warns']],
  // A node has an address in the range.
  [
    ['10.0.0.0/8 via 10.0.0.1 dev enp7s0', 'local 10.52.0.2 dev enp7s0 table local'],
    '10.52.0.0/16',
    ['warns', 'blocks'],
  ],
  // K3s' own range does not show that these can be shared.
  [['10.48.0.0/12 via 10.0.0.1 dev enp7s0'], '10.52.0.0/16', ['blocks']],
  [['10.52.0.0/16 via 10.0.0.1 dev enp7s0'], '10.52.0.0/16', ['blocks']],
  [['10.0.0.0/8 via 10.0.0.1 dev enp7s0'], '172.20.0.0/16', ['fine']],
])('with the routes %j, the range %s: %j', (routes, range, levels) => {
  const facts = someFacts()
  facts.nodes.s1?.network.routes.push(...routes)
  const inventory = { ...someInventory, cilium: { ...someInventory.cilium, ...withPodCidr(range) } }
  expect(rangesFree(facts, inventory, true).map(({ level }) => level)).toEqual(levels)
})

test.each([
  ['10.52.7.0/24', true, ['network-hidden:10.52.7.0/24']],
  ['10.52.7.0/24', false, []],
  ['10.53.7.0/24', true, []],
  ['0.0.0.0/0', true, []],
])('a recorded flow to %s, answered: %s', (name, answered, names) => {
  const flow = { client: { kind: 'workload', name: 'shop/web' }, server: { kind: 'network', name }, answered }
  const inventory = { ...someInventory, cilium: { ...someInventory.cilium, ...withPodCidr('10.52.0.0/16') } }
  const findings = rangesFree({ ...someFacts(), flows: { flows: [flow] } }, inventory, true)
  expect(findings.flatMap(({ accept }) => accept ?? [])).toEqual(names)
})
