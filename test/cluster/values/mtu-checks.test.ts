import type { NodeFacts } from '../../../src/model/facts/facts.ts'
import { cilium, eachIsTold, on } from '../../runbooks/spoiled.ts'

const setMtu = ({ network }: NodeFacts, mtu: number) => {
  for (const link of network.links) if (link.name === 'eth0') link.mtu = mtu
}

eachIsTold([
  ["cilium.mtu is larger than the nodes' MTU", cilium({ mtu: 9000 }), 'blocks', /cilium\.mtu is 9000.*s1 1500/],
  [
    'nodes have different MTUs',
    on('a1', (node) => {
      setMtu(node, 9000)
    }),
    'warns',
    /different MTUs.*Cilium will use 1500/,
  ],
  [
    'the MTU is too small for a tunnel',
    (facts) => {
      for (const node of Object.values(facts.nodes)) setMtu(node, 1279)
    },
    'blocks',
    /MTU below 1280/,
  ],
  [
    'no network interface matches cilium.devices',
    cilium({ devices: ['enp+'] }),
    'blocks',
    /no network interface named enp\+/,
  ],
  [
    "no network interface has the node's address",
    on('s1', (node) => {
      node.host.uplink = null
      node.network.links = []
    }),
    'blocks',
    /no network interface has the node's address/,
  ],
])
