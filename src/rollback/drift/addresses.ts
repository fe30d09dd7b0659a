/** What becomes of the addresses from Cilium's pools under the load balancer that a rollback brings back. Pure. */

import type { BalancedService, MetalLb } from '../../changes/load-balancer/facts.ts'
import { holdsAddressOf } from '../../changes/load-balancer/from-metallb.ts'
import { metalLbOff } from '../../changes/load-balancer/metallb-off.ts'
import { serviceLbRuns, withoutServiceLb } from '../../cluster/k3s/service-flags.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { isOfServiceLb } from '../../cluster/pods/turns.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, firstFew, namesOf } from '../../model/steps/finding.ts'
import { addressesEnd } from '../../moves/preflight/without-cilium.ts'
import { flagsSetBy, type RunChange } from './changes.ts'
import type { KnownRun } from './release.ts'

const checked = about('rollback-checked', 'the rollback still fits the cluster')

const harm = (
  kind: 'address-ends' | 'address-moves',
  names: readonly string[],
  what: string,
  fix: string,
): Finding[] => (names.length === 0 ? [] : [checked.harms(namesOf(kind, names), `${what}: ${firstFew(names)}`, fix)])

/** ServiceLB opens each port of a Service on the nodes themselves, so only one Service can have it. */
function underServiceLb({ kube }: Facts, served: readonly string[], newer: readonly string[]): Finding[] {
  const ports = kube.services
    .filter((one) => served.includes(namespacedName(one)))
    .flatMap((one) =>
      one.ports.map(({ protocol, port }) => ({ name: namespacedName(one), port: `${port}/${protocol}` })),
    )
  const colliding = [...Map.groupBy(ports, ({ port }) => port).values()]
    .map((users) => users.map(({ name }) => name))
    .filter((names) => names.length > 1 && names.some((name) => newer.includes(name)))
    .flat()
  return [
    ...harm(
      'address-moves',
      newer,
      "these Services are newer than the run. They lose the pool's addresses, and ServiceLB opens their ports on the nodes' addresses",
      'delete these Services, or change their type to ClusterIP',
    ),
    ...harm(
      'address-ends',
      [...new Set(colliding)],
      'ServiceLB gives a port to only one Service, so some of these will have no address',
      'give each of these Services its own ports',
    ),
  ]
}

const underMetalLb = ({ pools }: MetalLb, newer: readonly BalancedService[]): Finding[] =>
  harm(
    'address-ends',
    newer.filter((one) => !pools.some((pool) => holdsAddressOf(one, pool))).map(namespacedName),
    "these Services lose their addresses, which are in none of MetalLB's pools",
    'add their addresses to an IPAddressPool of MetalLB',
  )

export function newAddressesEnd({ facts }: KnownRun, now: Facts, undone: readonly RunChange[]): Finding[] {
  const { balancers, kube } = now
  if (balancers === undefined) return []
  if (balancers.error !== null)
    return [checked.unsure(`migrate can't tell whether a Service loses a pool's address: ${balancers.error}`)]
  if (balancers.pools.length === 0) return []
  const startsServiceLb = flagsSetBy(undone).some(({ key }) => key in withoutServiceLb)
  const metalLb = undone.some(({ operation }) => operation === metalLbOff.name) ? balancers.metalLb : null
  const before = facts.kube.services.filter(({ type }) => type === 'LoadBalancer')
  const known = new Set(before.map(namespacedName))
  const hadNone = before.filter(({ addresses }) => !addresses?.length).map(namespacedName)
  // The chart's own Services go with it.
  const services = balancers.services.filter(
    (one) => !hadNone.includes(namespacedName(one)) && one.labels['app.kubernetes.io/part-of'] !== 'cilium',
  )
  const served = services.filter((one) => one.class === null && one.addresses.length > 0)
  const newer = served.filter((one) => !known.has(namespacedName(one)))
  return [
    ...addressesEnd(
      { ...now, balancers: { ...balancers, services } },
      serviceLbRuns(now) || startsServiceLb || metalLb !== null,
    ),
    // While its pods run, the ports are open on the nodes already.
    ...(startsServiceLb && !kube.pods.some(isOfServiceLb)
      ? underServiceLb(now, served.map(namespacedName), newer.map(namespacedName))
      : []),
    ...(metalLb ? underMetalLb(metalLb, facts.moveStart ? served : newer) : []),
  ]
}
