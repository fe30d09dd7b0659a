import { serviceLbRuns } from '../../cluster/k3s/service-flags.ts'
import { admitsByAddress, outsideClientsOf } from '../../cluster/policies/outside-clients.ts'
import { matches } from '../../cluster/policies/verdict.ts'
import { isOn } from '../../cluster/values/paths.ts'
import { valueAt } from '../../cluster/values/value-checks.ts'
import { writtenValues } from '../../cluster/values/written.ts'
import { CLUSTER, type Finding } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import { isInCidr } from '../../model/facts/cidr.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, firstFew, readAgain } from '../../model/steps/finding.ts'
import type { Balancers } from './facts.ts'
import { ifAny, kept, movable, readyPodsOf } from './findings.ts'
import { metalLbStaysOff } from './keepers.ts'
import { type Layout, type Placed, policiesFor } from './layout.ts'
import { leasesRenewed } from './leases.ts'
import { servicesMarked } from './marked.ts'
import { differences, metalLbAddressesKept, metalLbMovable } from './metallb-checks.ts'
import { titleOf } from './names.ts'
import { addressesToMove, layoutOf } from './origin.ts'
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
  mode: string,
): Finding[] {
  const service = facts.kube.services.find((known) => titleOf(known) === titleOf(one.service))
  if (service === undefined) return []
  const what = `${titleOf(service)} (${one.addresses[0]})`
  const withPod = new Set(readyPodsOf(facts, one).map(({ node }) => node))
  const withoutPod = announcers.filter((name) => !withPod.has(name))
  // With direct server return, the pod's node sees the client: Cilium's kubeproxy-free.rst.
  const isDirect = (inMode: string) =>
    inMode === 'dsr' || (inMode === 'hybrid' && service.ports.every(({ protocol }) => protocol === 'TCP'))
  const needsClient = admitsByAddress(facts, { ...service, addresses: one.addresses })
  const isForwarded = withoutPod.length > 0 || (!service.localOnly && withPod.size > 1)
  // Cluster is safe only once the cluster has that mode, and not while the values merely ask for it.
  const isClusterSafe = !needsClient || isDirect(service.localOnly ? presentSettings(facts).mode : mode)
  const stay = `remove l2announcements from your values${layout.from === 'MetalLB' ? '' : ' and cilium.loadBalancerPool from the inventory'}, so that ${layout.from} stays`
  if (isForwarded && !isClusterSafe)
    return [
      reached.harms(
        [outsideClientsOf(service)],
        `a policy admits the clients of ${what} by ipBlock, so they must enter at the pod's node, with externalTrafficPolicy: Local. Cilium can't make an address follow its pod, and these clients would be dropped`,
        `${stay}. The alternatives are in docs/load-balancer.md#a-policy-that-admits-clients-by-ipblock`,
      ),
    ]
  if (!service.localOnly) return []
  const remedy = isClusterSafe ? `set externalTrafficPolicy: Cluster on ${titleOf(service)}` : stay
  if (isForwarded)
    return [
      reached.blocks(
        `${what} has externalTrafficPolicy: Local. Cilium may announce it from ${firstFew(withoutPod)}, where the Service has no ready pod, and clients would be dropped`,
        `${remedy}, or run a pod of the Service on every node that may announce`,
      ),
    ]
  const stuck = `${what} has externalTrafficPolicy: Local. The Service's address stays on a node, and drops clients, while the pod there restarts`
  // MetalLB moves the address to another pod's node meanwhile.
  return layout.from === 'MetalLB' && announcers.length > 1
    ? [reached.harms([`address-stays-on-node:${titleOf(service)}`], stuck, remedy)]
    : [reached.notes(stuck, 'nothing to do: that is so today too')]
}

function outsideNetworks({ from }: Layout, { service, addresses: [address = ''] }: Placed): Finding {
  const detail = `${titleOf(service)} (${address}) is in no network of the nodes`
  const fix = "make sure that your router asks for that address with ARP on the nodes' network"
  // MetalLB needs the same of the router.
  if (from === 'MetalLB') return reached.notes(detail, fix)
  if (address === '' || service.addresses.every((one) => one === address)) return reached.warns(detail, fix)
  return reached.harms(
    [`address-unreachable:${titleOf(service)}`],
    `${detail}. Its present addresses end, and clients reach the new one only if your router asks for it with ARP on the nodes' network`,
    "change cilium.loadBalancerPool in the inventory to addresses of the nodes' network",
  )
}

function announcersFit(facts: Facts, layout: Layout, { devices, mode }: Settings): Finding[] {
  const isDevice = (name: string) =>
    devices.some((one) => (one.endsWith('+') ? name.startsWith(one.slice(0, -1)) : one === name))
  const found = layout.placed.flatMap((one): Finding[] => {
    const policies = policiesFor(one, layout.policies)
    const [address = ''] = one.addresses
    const what = `${titleOf(one.service)} (${address})`
    const nodes = facts.kube.nodes.filter(({ labels }) => policies.some((policy) => matches(policy.nodes, labels)))
    if (policies.length === 0) return []
    if (nodes.length === 0)
      return [reached.blocks(`no node may announce ${what}`, 'correct the nodeSelectors of its L2Advertisement')]
    const interfaces = nodes
      .flatMap(({ name }) => facts.nodes[name]?.network.links ?? [])
      .filter(({ addresses }) => addresses.some((network) => isInCidr(address, network)))
      .map(({ name }) => name)
    const foreign = [...new Set(interfaces)].filter((name) => !isDevice(name))
    return [
      ...ifAny(foreign, (listed) =>
        reached.blocks(
          `${what} is in the network of ${listed}, which Cilium does not use`,
          `add ${listed} to devices in your values, or to cilium.devices in the inventory`,
        ),
      ),
      ...(interfaces.length > 0 ? [] : [outsideNetworks(layout, one)]),
      ...clientsArrive(
        facts,
        layout,
        one,
        nodes.map(({ name }) => name),
        mode,
      ),
    ]
  })
  return found.length > 0 ? found : [reached.fine('each address is in the network of an interface that Cilium uses')]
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

/** Of Cilium: as the person's values will set them, or as they are. */
interface Settings {
  isIpamOn: boolean
  devices: readonly string[]
  /** `loadBalancer.mode` */
  mode: string
}

const namesIn = (value: unknown): string[] =>
  String(value ?? '')
    .split(/[\s,]+/)
    .filter(Boolean)

export const wantsAnnouncements = (inventory: Inventory): boolean =>
  isOn(writtenValues(inventory.cilium), 'l2announcements.enabled')

/** Without the setting, Cilium takes every interface with an address. */
const allDevices = '+'

function wantedSettings(inventory: Inventory): Settings {
  const { enableLBIPAM, defaultLBServiceIPAM, devices } = writtenValues(inventory.cilium)
  return {
    isIpamOn: enableLBIPAM !== false && (defaultLBServiceIPAM ?? 'lbipam') === 'lbipam',
    devices: namesIn((devices ?? inventory.cilium.devices) || allDevices),
    mode: String(valueAt(writtenValues(inventory.cilium), 'loadBalancer.mode') ?? 'snat'),
  }
}

function presentSettings({ kube }: Facts): Settings {
  const config = kube.cilium.config ?? {}
  return {
    isIpamOn: config['enable-lb-ipam'] !== 'false' && (config['default-lb-service-ipam'] ?? 'lbipam') === 'lbipam',
    devices: namesIn(config.devices || allDevices),
    mode: config['bpf-lb-mode'] ?? 'snat',
  }
}

/** What can change between the plan and the move. */
function nothingInTheWay(facts: Facts, balancers: Balancers, layout: Layout, settings: Settings): Finding[] {
  return [
    ...(settings.isIpamOn
      ? []
      : [
          movable.blocks(
            'with these values Cilium gives Services no address',
            'remove enableLBIPAM and defaultLBServiceIPAM from your values',
          ),
        ]),
    ...nobodyElse(balancers),
    ...(layout.from === 'MetalLB' ? metalLbAddressesKept(layout) : []),
    ...announcersFit(facts, layout, settings),
  ]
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

/** Whether the addresses can move to Cilium, and what is different afterwards. */
export function addressesCanMove(facts: Facts, inventory: Inventory): Finding[] {
  const { balancers } = facts
  if (!wantsAnnouncements(inventory))
    return [
      movable.blocks(
        'the inventory names a pool, but nothing would announce its addresses',
        'write l2announcements.enabled: true in your values, or remove cilium.loadBalancerPool',
      ),
    ]
  if (balancers === undefined) return [movable.unknown('the saved facts lack the load balancers', readAgain)]
  if (balancers.error !== null)
    return [movable.unknown(`the load balancers could not be read: ${balancers.error}`, 'correct that, and plan again')]
  const layout = addressesToMove({ facts, inventory }) === null ? null : layoutOf(facts, inventory)
  if (layout === null) return [nothingMoves(facts, balancers)]
  const { metalLb } = balancers
  const announced = layout.placed.filter((one) => policiesFor(one, layout.policies).length > 0)
  return [
    ...(metalLb === null
      ? poolFits(facts, layout)
      : [
          ...metalLbMovable(facts, metalLb, layout, inventory),
          ...differences(metalLb, layout),
          ...metalLbStaysOff(facts, metalLb.keepers),
        ]),
    ...nothingInTheWay(facts, balancers, layout, wantedSettings(inventory)),
    ...leasesRenewed(announced.length, writtenValues(inventory.cilium)),
  ]
}

/** Just before the move, with the values that Cilium has now. The plan has shown the warnings. */
export function readyForAddresses(facts: Facts, inventory: Inventory): Finding[] {
  const here = about('addresses-movable', 'Cilium is ready to take over the LoadBalancer addresses')
  const layout = layoutOf(facts, inventory)
  if (facts.balancers === undefined || layout === null)
    return [here.blocks('MetalLB has been removed since the plan was made', 'migrate rollback, then plan again')]
  return [
    ...nothingInTheWay(facts, facts.balancers, layout, presentSettings(facts)).filter(({ level }) => level !== 'warns'),
    facts.kube.cilium.config?.['enable-l2-announcements'] === 'true'
      ? here.fine("Cilium's L2 announcements are on")
      : here.blocks("Cilium's L2 announcements are off", "set l2announcements.enabled: true in Cilium's values"),
  ]
}

/** When nobody gives addresses any more, and before Cilium does. */
export function servicesReady(facts: Facts, inventory: Inventory): Finding[] {
  const layout = layoutOf(facts, inventory)
  const unmarked = servicesMarked.diff(facts, CLUSTER, layout)?.markings.map(titleOf) ?? []
  return [
    ...(layout?.from === 'MetalLB' ? metalLbAddressesKept(layout).filter(({ level }) => level !== 'warns') : []),
    ...(unmarked.length === 0
      ? [kept.fine('each Service has the labels and annotations that Cilium needs')]
      : [
          kept.blocks(
            `these Services are new, or have lost the labels and annotations that Cilium needs: ${firstFew(unmarked)}`,
            'run migrate resume, which adds these labels and annotations',
          ),
        ]),
  ]
}
