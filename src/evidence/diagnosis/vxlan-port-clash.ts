import type { NodeFacts } from '../../model/facts/facts.ts'
import { diagnosed, notFound, point, type Rule } from './diagnosis.ts'

/** A tunnel that came second and is down, and the `holder` of its port if one is up. Two tunnels on one port are never both up. */
function clashOf({ name, network }: NodeFacts) {
  const tunnels = network.links.filter((link) => link.kind === 'vxlan' && link.vxlanPort !== null)
  if (!tunnels.some((link) => link.name === 'cilium_vxlan')) return null
  for (const down of tunnels.filter((link) => !link.up)) {
    const holder = tunnels.find((link) => link.up && link.vxlanPort === down.vxlanPort)
    if (down.vxlanPort !== null && (holder || down.name === 'cilium_vxlan'))
      return { node: name, port: down.vxlanPort, down: down.name, holder: holder?.name ?? null }
  }
  return null
}

export const vxlanPortClash: Rule = {
  id: 'vxlan-port-clash',
  move: 'unknown',
  explains: ({ trace }) => trace?.place === 'between',
  judge({ facts }) {
    const found = Object.values(facts.nodes).flatMap((node) => clashOf(node) ?? [])
    const [first] = found
    if (first === undefined) return notFound
    const holders = found.flatMap(({ holder }) => holder ?? [])
    return diagnosed({
      title: "flannel's and Cilium's tunnels use the same UDP port",
      what: `Only one tunnel on a node can use UDP port ${first.port}. The second one stays DOWN, and no error is shown. Pods and Cilium's agent look healthy, but pods cannot reach pods on other nodes.`,
      where: found.map(({ node, down }) => `node ${node}: ${down}`),
      figures: [{ what: `nodes whose tunnel on UDP ${first.port} is DOWN`, value: found.length, unit: 'count' }],
      points: [
        point('a tunnel is DOWN', true, found.map(({ node, down }) => `${node}: ${down}`).join(', ')),
        point(
          'another tunnel uses the same UDP port',
          holders.length === found.length,
          holders.length === 0
            ? 'no other tunnel is up on that port; it may have been removed since'
            : `${holders.join(', ')} on UDP ${first.port}`,
        ),
      ],
      disproof: '`ip -d link show type vxlan` shows each tunnel UP and on its own port',
      advice: [
        {
          text: "Give Cilium's tunnel another port: set cilium.tunnelPort in the inventory, for example to 8473.",
        },
        {
          text: "If flannel's tunnel is gone and Cilium's is still DOWN: bring Cilium's interface up on the node, or restart Cilium's agent there.",
          command: 'ip link set cilium_vxlan up',
        },
      ],
      source: 'cilium#2925, cilium#8990',
    })
  },
}
