import { serviceLbRuns } from '../../cluster/k3s/service-flags.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { firstFew } from '../../model/steps/finding.ts'
import { classless, ifAny, isInPools, kept, movable, titles } from './findings.ts'
import type { Layout } from './layout.ts'
import { marks, titleOf } from './names.ts'

export const addressesOfNodes = ({ nodes }: Facts): string[] =>
  Object.values(nodes).flatMap(({ network }) => network.links.flatMap(({ addresses }) => addresses))

/** The old and new address of each Service, and what stands in the way. */
export function poolFits(facts: Facts, layout: Layout): Finding[] {
  const services = classless(layout)
  const ofNodes = addressesOfNodes(facts).map((address) => address.split('/')[0] ?? '')
  const enlarge = 'change cilium.loadBalancerPool in the inventory'
  const ofOthers = serviceLbRuns(facts)
    ? []
    : services.filter(({ service }) =>
        service.addresses.some((one) => !ofNodes.includes(one) && service.marks.ips !== one),
      )
  const sharers = [...Map.groupBy(services, ({ addresses }) => addresses[0]).entries()]
  return [
    ...ifAny(
      ofNodes.filter((address) => isInPools(address, layout)),
      (listed) => movable.blocks(`the pool has addresses that nodes have: ${listed}`, enlarge),
    ),
    ...ifAny(titles(ofOthers), (listed) =>
      movable.blocks(
        `neither ServiceLB nor MetalLB gave these Services their addresses: ${listed}`,
        'uninstall that load balancer first, or remove cilium.loadBalancerPool',
      ),
    ),
    ...ifAny(titles(services.filter(({ addresses: [address = ''] }) => !isInPools(address, layout))), (listed) =>
      kept.blocks(
        `the pool is too small for these Services, or lacks the address that they ask for: ${listed}`,
        enlarge,
      ),
    ),
    ...ifAny(
      sharers.flatMap(([address, all]) => (address !== undefined && all.length > 1 ? titles(all) : [])),
      (listed) =>
        kept.blocks(
          `several of these Services ask for the same address: ${listed}`,
          `give each Service its own spec.loadBalancerIP or ${marks.ips.key}`,
        ),
    ),
    ...services.flatMap(({ service, addresses: [address] }) => {
      if (address === undefined || service.addresses.includes(address)) return []
      const moves = `${titleOf(service)} moves from ${firstFew(service.addresses) || 'no address'} to ${address}`
      return service.addresses.length === 0
        ? kept.notes(moves)
        : kept.harms(
            [`address-moves:${titleOf(service)}`],
            `${moves}. Its clients get no answer until you point their DNS records and port forwards there`,
            'to keep the addresses, remove cilium.loadBalancerPool from the inventory, and l2announcements from your values',
          )
    }),
  ]
}
