import type { Rule } from '../../model/rules/rule.ts'
import { about } from '../../model/steps/finding.ts'
import { ifAny, isInPools, titles } from './findings.ts'
import { marks } from './names.ts'
import { addressesToMove, layoutOf } from './origin.ts'

export const ownClassInPool: Rule = {
  checks: [about('own-class-in-pool', "Services of Cilium's own class ask only for addresses of its pools")],
  about: ['moves-addresses'],
  step: 'addresses-can-move',
  reads: ['balancers'],
  find(now, run, here) {
    const layout = addressesToMove(run) === null ? null : layoutOf(now, run.inventory)
    if (layout === null) return []
    const outside = layout.placed.filter(({ service }) => {
      const asked = [service.specAddress ?? [], service.marks.ips?.split(',') ?? []].flat()
      return service.class === 'io.cilium/l2-announcer' && asked.some((one) => !isInPools(one.trim(), layout))
    })
    const pool = layout.from === 'MetalLB' ? "MetalLB's pools" : 'cilium.loadBalancerPool in the inventory'
    return ifAny(titles(outside), (listed) =>
      here.blocks(
        `these Services have Cilium's loadBalancerClass, and would not get the address that they ask for, because no pool has it: ${listed}`,
        `change ${pool}, or their spec.loadBalancerIP and ${marks.ips.key}`,
      ),
    )
  },
  reason:
    'Cilium serves the class `io.cilium/l2-announcer` from the same pools as the Services without a class, and gives none an address outside them.',
  remedy: 'Let the pool contain that address, or ask for one of the pool.',
  restsOn: { source: 'Cilium v1.19.6, operator/pkg/lbipam/lbipam.go' },
  examples: [
    {
      in: 'pool',
      fires: { 'balancers.services.0': { class: 'io.cilium/l2-announcer', marks: { ips: '192.168.77.99' } } },
      remedy: { 'inventory.cilium.loadBalancerPool': '192.168.77.96/29' },
      silent: { 'balancers.services.0.class': 'example.com/other' },
    },
  ],
}
