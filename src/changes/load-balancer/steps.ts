/** LoadBalancer addresses move to Cilium: from MetalLB, or from ServiceLB to a pool. Cilium serves all Services by then. */

import { chartVersionOf } from '../../cluster/cilium/standing.ts'
import { serviceLbRuns } from '../../cluster/k3s/service-flags.ts'
import { bind, CLUSTER } from '../../engine/model.ts'
import { type PlanningContext, type StepTable, withTraits } from '../../model/steps/declare.ts'
import { minutes } from '../../model/steps/step.ts'
import { addressesAnnounced } from './announced.ts'
import { servicesReady } from './checks.ts'
import { movable } from './findings.ts'
import { servicesMarked } from './marked.ts'
import { metalLbOff } from './metallb-off.ts'
import { isAnnouncing, layoutOf } from './origin.ts'
import { addressesAway } from './outage.ts'
import { poolsCreated } from './pools.ts'

const onCluster = { kind: 'change', targets: () => [CLUSTER], order: 'serial', timeoutMs: minutes(5) } as const

const hasMetalLb = ({ facts }: PlanningContext): boolean => Boolean(facts.balancers?.metalLb)

export const loadBalancerSteps = {
  'addresses-marked': withTraits({ undoneIn: 'addresses' }, ({ inventory, facts: planned }) => ({
    ...onCluster,
    title: 'Add the labels and annotations that Cilium needs to the Services',
    why: 'Cilium has its own annotations for an address and for sharing it, and selects Services by label.',
    operation: bind(servicesMarked, (facts) => layoutOf(facts, inventory)),
    // By then, a stop would leave the Services of ServiceLB without any address.
    effects: serviceLbRuns(planned) ? [] : ['moves-addresses'],
    risk: 'none: nothing reads these labels and annotations yet',
    checkedAgainBy: 'addresses-claimed',
  })),

  'addresses-ready': {
    kind: 'gate',
    title: 'Cilium is ready to take over the LoadBalancer addresses',
    why: 'Cilium announces no address without its L2 announcements.',
    reads: ['kube'],
    check: (facts) => [
      movable.blocksIf(
        isAnnouncing(facts) ? null : "Cilium's L2 announcements are off",
        "set l2announcements.enabled: true in Cilium's values",
      ),
    ],
    timeoutMs: minutes(1),
  },

  'addresses-announced': withTraits({ undoneIn: 'addresses' }, (context) => ({
    ...onCluster,
    title: hasMetalLb(context)
      ? 'Let Cilium announce the addresses instead of MetalLB'
      : 'Let Cilium announce the addresses',
    why: 'Exactly one node must answer ARP for each address.',
    operation: bind(addressesAnnounced, (facts) => layoutOf(facts, context.inventory)),
    risk: hasMetalLb(context)
      ? 'if Cilium does not announce the addresses, MetalLB announces them again after some seconds. If migrate is killed during this step, nothing may announce them until you run migrate resume'
      : 'another machine may have one of the addresses',
    ...(hasMetalLb(context) && {
      effects: ['moves-addresses'],
      outage: { what: 'LoadBalancer addresses, for clients that must ask with ARP', expectedMs: 2_000 },
    }),
  })),

  'metallb-off': {
    ...onCluster,
    title: 'Switch MetalLB off',
    why: "Only one program may give addresses to Services. MetalLB's objects stay for a rollback.",
    operation: bind(metalLbOff, () => undefined),
    undoneIn: 'addresses',
    checksFirst: true,
    risk: 'a new Service gets no address until the next step',
    afterwards: () =>
      'Cilium assigns and announces the LoadBalancer addresses. MetalLB is switched off, and still installed',
  },

  'addresses-claimed': ({ inventory }) => ({
    kind: 'gate',
    title: 'Every Service can have its address from Cilium',
    why: 'A Service may have been created since the last check.',
    reads: ['balancers', 'kube'],
    check: (facts) => servicesReady(facts, inventory),
    timeoutMs: 10_000,
  }),

  'address-pools': withTraits({ undoneIn: 'addresses' }, (context) => ({
    ...onCluster,
    title: "Create Cilium's address pools",
    why: "Cilium's operator is stopped meanwhile, so that it sees all pools at once.",
    operation: bind(poolsCreated, (facts) => ({
      layout: layoutOf(facts, context.inventory),
      version: chartVersionOf(context.facts) ?? context.inventory.cilium.version,
    })),
    undoEffects: () => ['deletes-pools'],
    risk: "if migrate is killed, Cilium's operator stays off until you resume. Pods run and start without it",
    takesMs: 30_000,
    ...(!hasMetalLb(context) && {
      // Without ServiceLB, no Service has an address to lose.
      ...(serviceLbRuns(context.facts) && { outage: addressesAway }),
      afterwards: () =>
        `LoadBalancer Services have new addresses from ${context.inventory.cilium.loadBalancerPool}. ServiceLB is off`,
    }),
  })),
} satisfies StepTable
