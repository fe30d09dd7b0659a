import { parseAddressRange } from '../../base/address-range.ts'
import type { Finding } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, orFine } from '../../model/steps/finding.ts'
import type { MetalLb } from './facts.ts'
import { classless, ifAny, isInPools, kept, movable, readyPodsOf, titles } from './findings.ts'
import { type Layout, policiesFor } from './layout.ts'
import { marks } from './names.ts'

export const alike = about('new-addresses-alike', 'new Services get addresses as before')
const stay = 'or remove l2announcements from your values, and MetalLB stays'

export function metalLbMovable(facts: Facts, metalLb: MetalLb, layout: Layout, { cilium }: Inventory): Finding[] {
  const { namespace, advertisements, announced } = metalLb
  const when = (isSo: boolean, detail: string, fix: string) => (isSo ? [movable.blocks(detail, fix)] : [])
  const shouldAnnounce = layout.placed.some(
    (one) => policiesFor(one, layout.policies).length > 0 && readyPodsOf(facts, one).length > 0,
  )
  const ofClass = layout.placed.filter(({ service }) => service.class !== null && service.class === metalLb.class)
  const longNames = layout.placed.flatMap((one) => one.marks.pool ?? []).filter((name) => name.length > 63)
  return [
    ...when(
      metalLb.hasPeers,
      "MetalLB has BGP peers, and migrate can replace only MetalLB's layer 2 mode",
      `delete its BGPPeers if you don't need them, ${stay}`,
    ),
    ...when(
      layout.pools.length === 0 || layout.policies.length === 0,
      `MetalLB has no IPv4 IPAddressPool with an L2Advertisement in ${namespace}`,
      `create them, uninstall MetalLB, ${stay}`,
    ),
    ...when(
      metalLb.controller === null,
      `no Deployment in ${namespace} runs MetalLB's controller`,
      `install the controller there, ${stay}`,
    ),
    ...when(
      shouldAnnounce && announced.length === 0 && !advertisements.some(({ isOff }) => isOff),
      "MetalLB does not report what it announces, so migrate can't tell when MetalLB has stopped announcing",
      'upgrade MetalLB to 0.14.7 or later. Then this command lists the announced Services: kubectl get servicel2statuses -A',
    ),
    ...when(
      facts.kube.pods.some(({ labels }) => 'svccontroller.k3s.cattle.io/svcname' in labels),
      'ServiceLB runs beside MetalLB, and would overwrite the addresses that Cilium gives',
      'add servicelb to "disable" in the configuration of every server, and restart K3s there',
    ),
    ...when(
      cilium.loadBalancerPool !== undefined,
      "migrate copies MetalLB's pools, so it does not use the pool in the inventory",
      'remove cilium.loadBalancerPool from the inventory',
    ),
    ...ifAny(titles(ofClass), (listed) =>
      movable.blocks(
        `these Services have MetalLB's loadBalancerClass, which can't be changed and which Cilium does not serve: ${listed}`,
        `create them again without a class, and run MetalLB without --lb-class; ${stay}`,
      ),
    ),
    ...ifAny(longNames, (listed) =>
      movable.blocks(
        `the name of the pool ${listed} does not fit into a label`,
        'give it a name of at most 63 characters',
      ),
    ),
  ]
}

export function metalLbAddressesKept(layout: Layout): Finding[] {
  const services = classless(layout)
  const outside = services.filter(({ addresses }) => addresses.some((address) => !isInPools(address, layout)))
  const asksOther = services.filter(({ service: { specAddress, marks: has }, addresses, marks: needed }) =>
    [specAddress, needed.ips ?? has.ips].some(
      (asked) => asked && addresses.length > 0 && asked !== addresses.join(','),
    ),
  )
  const blockers = [
    ...ifAny(titles(outside), (listed) =>
      kept.blocks(
        `Cilium would take the addresses away from these Services, because the addresses are in no IPv4 pool of MetalLB: ${listed}`,
        `give them an address of a pool, ${stay}`,
      ),
    ),
    ...ifAny(titles(asksOther), (listed) =>
      kept.blocks(
        `these Services ask Cilium for an address that differs from their present one: ${listed}`,
        `correct or remove their spec.loadBalancerIP and ${marks.ips.key}`,
      ),
    ),
  ]
  const pending = services.filter(({ addresses }) => addresses.length === 0)
  return [
    ...orFine(blockers, kept, `${services.length - pending.length} Services keep their addresses`),
    ...ifAny(titles(pending), (listed) =>
      kept.notes(
        `these Services have no address, and Cilium may give them any free one: ${listed}`,
        `to choose the address, annotate each Service with ${marks.ips.key}`,
      ),
    ),
  ]
}

/** What Cilium's pools and policies can't say. */
export function differences({ pools }: MetalLb, layout: Layout): Finding[] {
  const named = (isSo: (pool: MetalLb['pools'][number]) => boolean) => pools.filter(isSo).map(({ name }) => name)
  const selectors = [
    ...layout.pools.map(({ selector }) => selector),
    ...layout.policies.map(({ services }) => services),
  ]
  const byLabel = selectors.flatMap(({ matchExpressions }) =>
    matchExpressions.flatMap(({ key, values }) => (key === marks.pool.key ? values : [])),
  )
  const open = named(({ name }) => !byLabel.includes(name))
  return [
    ...ifAny([...new Set(byLabel)], (listed) =>
      alike.warns(
        `Cilium assigns addresses from these pools only to Services that have a label: ${listed}`,
        `give new Services the label ${marks.pool.key}=POOL`,
      ),
    ),
    ...ifAny(titles(classless(layout).filter((one) => one.marks.announce !== undefined)), (listed) =>
      alike.notes(
        `a shared address is announced for only one of its Services, and not for ${listed}`,
        `if you delete the Service that is announced, remove the label ${marks.announce.key} from another Service that shares the address`,
      ),
    ),
    ...ifAny(open.length > 1 ? named(({ name, priority }) => priority > 0 && open.includes(name)) : [], (listed) =>
      alike.warns(
        `these pools have priorities, which Cilium does not support, so a new Service may get an address of any of them: ${listed}`,
        `where the pool matters, annotate the Service with ${marks.ips.key}`,
      ),
    ),
    ...ifAny(
      named(({ namespaceSelectors }) => namespaceSelectors.length > 0),
      (listed) =>
        alike.warns(
          `Cilium can't select namespaces by label, so these pools serve only today's namespaces: ${listed}`,
          "add new namespaces to the pool's serviceSelector",
        ),
    ),
    ...ifAny(
      pools.flatMap(({ addresses }) => addresses.filter((text) => parseAddressRange(text) === null)),
      (listed) =>
        alike.warns(
          `migrate copies only IPv4 ranges up to a /16, so it does not copy ${listed}`,
          "add these ranges to Cilium's pools after the run, if you need them",
        ),
    ),
  ]
}
