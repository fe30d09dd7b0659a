import { serviceLbRuns } from '../../cluster/k3s/service-flags.ts'
import { admitsByAddress, outsideClientsOf } from '../../cluster/policies/outside-clients.ts'
import { matches } from '../../cluster/policies/verdict.ts'
import { flagsIn, withFlags } from '../../cluster/values/agent-flags.ts'
import { isNamed, wordsAt } from '../../cluster/values/devices.ts'
import { claimsAddresses } from '../../cluster/values/node-addresses.ts'
import { isOff, isOn, type Values } from '../../cluster/values/paths.ts'
import { valueAt } from '../../cluster/values/value-checks.ts'
import { writtenValues } from '../../cluster/values/written.ts'
import { CLUSTER, type Finding } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import { isInCidr } from '../../model/facts/cidr.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { about, firstFew, orFine, readAgain } from '../../model/steps/finding.ts'
import type { Balancers } from './facts.ts'
import { ifAny, kept, movable, readyPodsOf } from './findings.ts'
import { metalLbStaysOff, staysOffCheck } from './keepers.ts'
import { type Layout, type Placed, policiesFor } from './layout.ts'
import { leasesRenewed } from './leases.ts'
import { servicesMarked } from './marked.ts'
import { alike, differences, metalLbAddressesKept, metalLbMovable } from './metallb-checks.ts'
import { titleOf } from './names.ts'
import { announcingSafe, needApiCheck } from './new-risks.ts'
import { addressesToMove, isAnnouncing, layoutOf } from './origin.ts'
import { poolCheck } from './pool-answers.ts'
import { poolFits } from './pool-checks.ts'

const reached = about('addresses-reached', 'clients reach the node that announces an address')

/**
 * Cilium announces an address from any node that may, whether it has a pod of the Service or not: its l2-announcements.rst. Every
 * case gets one remedy, which no other check contradicts.
 */
function clientsArrive(
  facts: Facts,
  layout: Layout,
  one: Placed,
  announcers: readonly string[],
  values: Values,
): Finding | null {
  const service = facts.kube.services.find((known) => titleOf(known) === titleOf(one.service))
  if (service === undefined) return null
  const what = `${titleOf(service)} (${one.addresses[0]})`
  const withPod = new Set(readyPodsOf(facts, one).map(({ node }) => node))
  const withoutPod = announcers.filter((name) => !withPod.has(name))
  // With direct server return, the pod's node sees the client: Cilium's kubeproxy-free.rst.
  const directModes = service.ports.every(({ protocol }) => protocol === 'TCP') ? ['dsr', 'hybrid'] : ['dsr']
  const isDirect = (those: Values) => directModes.includes(String(valueAt(those, 'loadBalancer.mode')))
  const needsClient = admitsByAddress(facts, { ...service, addresses: one.addresses })
  const isForwarded = withoutPod.length > 0 || (!service.localOnly && withPod.size > 1)
  // Cluster is safe only once the cluster has that mode, and not while the values merely ask for it.
  const isClusterSafe = !needsClient || isDirect(service.localOnly ? presentValues(facts) : values)
  const stay = `remove l2announcements from your values${layout.from === 'MetalLB' ? '' : ' and cilium.loadBalancerPool from the inventory'}, so that ${layout.from} stays`
  if (isForwarded && !isClusterSafe)
    return reached.harms(
      [outsideClientsOf(service)],
      `a policy admits the clients of ${what} by ipBlock, so they must enter at the pod's node, with externalTrafficPolicy: Local. Cilium can't make an address follow its pod, and these clients would be dropped`,
      `${stay}. The alternatives are in docs/load-balancer.md#a-policy-that-admits-clients-by-ipblock`,
    )
  if (!service.localOnly) return null
  const remedy = isClusterSafe ? `set externalTrafficPolicy: Cluster on ${titleOf(service)}` : stay
  if (isForwarded)
    return reached.blocks(
      `${what} has externalTrafficPolicy: Local. Cilium may announce it from ${firstFew(withoutPod)}, where the Service has no ready pod, and clients would be dropped`,
      `${remedy}, or run a pod of the Service on every node that may announce`,
    )
  const stuck = `${what} has externalTrafficPolicy: Local. The Service's address stays on a node, and drops clients, while the pod there restarts`
  // MetalLB moves the address to another pod's node meanwhile.
  return layout.from === 'MetalLB' && announcers.length > 1
    ? reached.harms([`address-stays-on-node:${titleOf(service)}`], stuck, remedy)
    : null
}

function outsideNetworks({ service, addresses: [address = ''] }: Placed): Finding {
  const detail = `${titleOf(service)} (${address}) is in no network of the nodes`
  const fix = "make sure that your router asks for that address with ARP on the nodes' network"
  if (address === '' || service.addresses.every((one) => one === address)) return reached.warns(detail, fix)
  return reached.harms(
    [`address-unreachable:${titleOf(service)}`],
    `${detail}. Its present addresses end, and clients reach the new one only if your router asks for it with ARP on the nodes' network`,
    "change cilium.loadBalancerPool in the inventory to addresses of the nodes' network",
  )
}

function announcersFit(facts: Facts, layout: Layout, values: Values): Finding[] {
  const devices = wordsAt(values, 'devices')
  const found = layout.placed.flatMap((one): Finding[] => {
    const policies = policiesFor(one, layout.policies)
    const [address = ''] = one.addresses
    const what = `${titleOf(one.service)} (${address})`
    const nodes = facts.kube.nodes
      .filter(({ labels }) => policies.some((policy) => matches(policy.nodes, labels)))
      .map(({ name }) => name)
    if (policies.length === 0) return []
    if (nodes.length === 0)
      return [reached.blocks(`no node may announce ${what}`, 'correct the nodeSelectors of its L2Advertisement')]
    const interfaces = nodes
      .flatMap((name) => facts.nodes[name]?.network.links ?? [])
      .filter(({ addresses }) => addresses.some((network) => isInCidr(address, network)))
      .map(({ name }) => name)
    const foreign = [...new Set(interfaces)].filter((name) => devices.length > 0 && !isNamed(name, devices))
    return [
      ...ifAny(foreign, (listed) =>
        reached.blocks(
          `${what} is in the network of ${listed}, which Cilium does not use`,
          `add ${listed} to devices in your values, or to cilium.devices in the inventory`,
        ),
      ),
      // MetalLB needs the same of the router.
      interfaces.length > 0 || layout.from === 'MetalLB' ? null : outsideNetworks(one),
      clientsArrive(facts, layout, one, nodes, values),
    ].filter((finding) => finding !== null)
  })
  return orFine(found, reached, 'no obstacle is known')
}

function nobodyElse({ pools, policies }: Balancers): Finding[] {
  const others = [...pools, ...policies].filter(({ ours }) => !ours).map(({ name }) => name)
  return ifAny(others, (listed) =>
    movable.blocks(
      `Cilium has pools or announcement policies already, which would act beside the present load balancer: ${listed}`,
      'delete these objects, and apply them again after the run',
    ),
  )
}

const wantsAnnouncements = (inventory: Inventory): boolean =>
  isOn(writtenValues(inventory.cilium), 'l2announcements.enabled')

function wantedValues({ cilium }: Inventory): Values {
  const written = writtenValues(cilium)
  return { ...written, devices: written.devices ?? cilium.devices }
}

/** Those that matter here, as Cilium's ConfigMap has them now. */
function presentValues({ kube }: Facts): Values {
  const config = kube.cilium.config ?? {}
  return { ...withFlags({}, flagsIn({ config })), enableLBIPAM: config['enable-lb-ipam'] }
}

function nothingMoves(facts: Facts, { pools }: Balancers): Finding {
  if (pools.length > 0 && !serviceLbRuns(facts)) return movable.fine('Cilium has its pools already')
  const stays = serviceLbRuns(facts)
    ? ' ServiceLB stays. Create no Cilium address pool beside ServiceLB: both would write the address of every Service'
    : ''
  return movable.warns(
    `no LoadBalancer address moves to Cilium: there is no MetalLB, and the inventory names no pool.${stays}`,
    'to let Cilium assign the addresses, set cilium.loadBalancerPool in the inventory',
  )
}

export const addressesCanMove: Rule = {
  checks: [movable, alike, staysOffCheck, poolCheck, needApiCheck],
  accepts: {
    'addresses-need-api':
      'LoadBalancer addresses stop answering whenever K3s is down on the only server, or on one of two',
    'address-taken:ADDRESS': 'Cilium may give a Service an address of the pool at which a machine answers',
    'leases-lost':
      "Cilium's agents may be unable to renew the leases of so many Services, whose addresses then stop answering",
    'manifest-applied:FILE': 'a restart of K3s applies this manifest, and starts MetalLB again',
  },
  about: ['prepares-stages', 'moves-addresses'],
  step: 'addresses-can-move',
  reads: ['balancers', 'kube', 'obstacles', 'k3s', 'unit', 'manifests'],
  when: ({ inventory }) => wantsAnnouncements(inventory) || inventory.cilium.loadBalancerPool !== undefined,
  onlyAtStart: true,
  find(now, run) {
    const [{ inventory }, { balancers }] = [run, now]
    if (!wantsAnnouncements(inventory))
      return movable.blocks(
        'the inventory names a pool, but nothing would announce its addresses',
        'write l2announcements.enabled: true in your values, or remove cilium.loadBalancerPool',
      )
    if (balancers === undefined) return movable.unknown('the saved facts lack the load balancers', readAgain)
    if (balancers.error !== null)
      return movable.unknown(`the load balancers could not be read: ${balancers.error}`, 'correct that, and plan again')
    const layout = addressesToMove({ facts: now, inventory }) === null ? null : layoutOf(now, inventory)
    if (layout === null) return nothingMoves(now, balancers)
    const { metalLb } = balancers
    const announced = layout.placed.filter((one) => policiesFor(one, layout.policies).length > 0)
    return [
      ...(metalLb === null
        ? []
        : [
            ...metalLbMovable(now, metalLb, layout, inventory),
            ...differences(metalLb, layout),
            ...metalLbStaysOff(now, metalLb.keepers),
          ]),
      ...leasesRenewed(announced.length, writtenValues(inventory.cilium)),
      ...announcingSafe(run),
    ]
  },
  reason:
    "Cilium can [replace](../load-balancer.md) MetalLB's layer 2 mode, or ServiceLB with a pool of free addresses. Nothing may switch MetalLB on again. A node announces an address only while it can renew a lease in the API. Each Service has a lease, and an agent can renew at most `k8sClientRateLimit.qps` times the seconds of `l2announcements.leaseRenewDeadline`, which is 50 by default. MetalLB must be 0.14.7 or later, without BGP peers, without ServiceLB beside it, and Cilium must have no pools yet. One node pings up to 256 addresses of a new pool, so a machine that is off goes unnoticed.",
  remedy: 'Change what the finding names, or remove `l2announcements` from your values, and your load balancer stays.',
  restsOn: { source: 'Cilium v1.19.6, Documentation/network/l2-announcements.rst', report: 'cilium#40735' },
  examples: [{ fires: { values: {}, 'inventory.cilium.loadBalancerPool': '192.168.77.200/29' }, remedy: 'undo' }],
}

export const addressesAreKept: Rule = {
  checks: [kept, reached],
  accepts: {
    'address-moves:NAMESPACE/SERVICE':
      'that Service [gets an address of the pool](../load-balancer.md#from-servicelb-to-a-pool), and its present addresses stop answering',
    'address-unreachable:NAMESPACE/SERVICE':
      'that Service gets an address of the pool that is in no network of the nodes',
    'address-stays-on-node:NAMESPACE/SERVICE':
      'that `Local` Service drops clients while its pod on the announcing node restarts',
    'outside-clients:NAMESPACE/SERVICE':
      'clients that [a policy admits by `ipBlock`](../load-balancer.md#a-policy-that-admits-clients-by-ipblock) lose that Service',
  },
  about: ['moves-addresses'],
  step: 'addresses-can-move',
  reads: ['balancers', 'kube', 'k3s', 'unit', 'network'],
  find(now, run) {
    const [{ inventory }, { balancers }] = [run, now]
    if (balancers === undefined || addressesToMove(run) === null) return []
    if (balancers.error !== null)
      return kept.unknown(`the load balancers could not be read: ${balancers.error}`, 'run the command again')
    const layout = layoutOf(now, inventory)
    if (layout === null)
      return kept.blocks('MetalLB has been removed since the plan was made', 'migrate rollback, then plan again')
    const isApplied = run.made.length > 0 && isAnnouncing(now) && !isAnnouncing(run.facts)
    const values = isApplied ? presentValues(now) : wantedValues(inventory)
    const noAddress = 'with these values Cilium gives Services no address'
    return [
      ...(layout.from === 'MetalLB' ? metalLbAddressesKept(layout) : poolFits(now, layout)),
      ...(claimsAddresses(values) && !isOff(values, 'enableLBIPAM')
        ? []
        : [movable.blocks(noAddress, 'remove enableLBIPAM and defaultLBServiceIPAM from your values')]),
      ...nobodyElse(balancers),
      ...announcersFit(now, layout, values),
    ]
  },
  reason:
    'Cilium gives a Service only an address of its pools. It announces that address from any node, whether the node has a pod of the Service or not. So a `Local` Service needs a pod on each node that may announce it. A Service of MetalLB must not have its load balancer class, and must have an address of an IPv4 pool on an interface that Cilium uses.',
  remedy:
    "Choose a pool in the nodes' network that has room for every Service, and set `externalTrafficPolicy: Cluster`.",
  restsOn: { source: 'Cilium v1.19.6, operator/pkg/lbipam/lbipam.go and Documentation/network/l2-announcements.rst' },
  examples: [
    {
      in: 'pool',
      fires: { 'balancers.services.0.specAddress': '192.168.77.99' },
      remedy: { 'inventory.cilium.loadBalancerPool': '192.168.77.96/29' },
    },
  ],
}

/** When nobody gives addresses any more, and before Cilium does. */
export function servicesReady(facts: Facts, inventory: Inventory): Finding[] {
  const layout = layoutOf(facts, inventory)
  const unmarked = servicesMarked.diff(facts, CLUSTER, layout)?.markings.map(titleOf) ?? []
  return [
    ...(layout?.from === 'MetalLB' ? metalLbAddressesKept(layout).filter(({ level }) => level !== 'warns') : []),
    kept.blocksIf(
      unmarked.length === 0
        ? null
        : `these Services are new, or have lost the labels and annotations that Cilium needs: ${firstFew(unmarked)}`,
      'run migrate resume, which adds these labels and annotations',
      'each Service has the labels and annotations that Cilium needs',
    ),
  ]
}
