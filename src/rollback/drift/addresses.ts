/** What becomes of the addresses from Cilium's pools under the load balancer that a rollback brings back. Pure. */

import type { BalancedService, MetalLb } from '../../changes/load-balancer/facts.ts'
import { holdsAddressOf } from '../../changes/load-balancer/from-metallb.ts'
import { metalLbOff } from '../../changes/load-balancer/metallb-off.ts'
import { formerAnnotation } from '../../changes/load-balancer/names.ts'
import { isOwnDropIn } from '../../cluster/k3s/flag-edits.ts'
import { flagsSetBy } from '../../cluster/k3s/flags-set.ts'
import { serviceLbRuns, withoutServiceLb } from '../../cluster/k3s/service-flags.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { isOfServiceLb } from '../../cluster/pods/turns.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { Rule, Situation } from '../../model/rules/rule.ts'
import { about, firstFew, harmTo } from '../../model/steps/finding.ts'
import { addressesEnd } from '../without-cilium.ts'
import { leavesCilium } from './added-since.ts'

const checked = about('addresses-back', 'LoadBalancer Services keep an address')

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
    ...harmTo(
      checked,
      'address-moves',
      newer,
      "these Services are newer than the run. They lose the pool's addresses, and ServiceLB opens their ports on the nodes' addresses",
      'delete these Services, or change their type to ClusterIP',
    ),
    ...harmTo(
      checked,
      'address-ends',
      [...new Set(colliding)],
      'ServiceLB gives a port to only one Service, so some of these will have no address',
      'give each of these Services its own ports',
    ),
  ]
}

const underMetalLb = ({ pools }: MetalLb, newer: readonly BalancedService[]): Finding[] =>
  harmTo(
    checked,
    'address-ends',
    newer.filter((one) => !pools.some((pool) => holdsAddressOf(one, pool))).map(namespacedName),
    "these Services lose their addresses, which are in none of MetalLB's pools",
    'add their addresses to an IPAddressPool of MetalLB',
  )

function newAddressesEnd({ facts, undone }: Situation, now: Facts): Finding[] {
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

const serviceLbBack = about('servicelb-back', 'ServiceLB serves its Services again')
const metalLbBack = about('metallb-back', 'MetalLB serves its Services again')

/** Only the journal of the run that has switched ServiceLB off can switch it on again. */
function serviceLbComesBack({ undone }: Situation, { nodes, kube }: Facts): Finding[] {
  const [file] = Object.values(nodes)
    .flatMap(({ k3s }) => k3s.flags['disable+']?.from ?? [])
    .filter((from) => isOwnDropIn(from) && !flagsSetBy(undone).some(({ path }) => path === from))
  const names = kube.services.filter(({ type }) => type === 'LoadBalancer').map(namespacedName)
  if (file === undefined) return []
  return harmTo(
    serviceLbBack,
    'address-ends',
    names,
    `another machine's run has switched ServiceLB off. Without Cilium, these Services have no working address until you delete ${file} on the servers, and restart K3s there`,
    'roll back from the machine that has that run',
  )
}

/** A take-over does not know in which order the first machine has moved the addresses, and so leaves MetalLB as it is. */
function metalLbComesBack({ facts, undone }: Situation, { balancers }: Facts): Finding[] {
  const { metalLb, services = [] } = balancers ?? {}
  const isUndone = undone.some(({ operation }) => operation === metalLbOff.name)
  if (facts.moveStart === undefined || !metalLb || isUndone) return []
  const off = [metalLb.speaker, metalLb.controller ?? [], metalLb.advertisements].flat().filter(({ isOff }) => isOff)
  const names = services.filter((one) => one.class === metalLb.class && one.addresses.length > 0).map(namespacedName)
  if (off.length === 0) return []
  return harmTo(
    metalLbBack,
    'address-ends',
    names,
    `another machine's run has switched off MetalLB's ${firstFew(off.map(({ name }) => name))}. Without Cilium, these Services have no working address`,
    `roll back from the machine that has that run. Or switch these objects on yourself: their annotation ${formerAnnotation} has the former replicas or node selector`,
  )
}

export const addressesComeBack: Rule = {
  checks: [checked, serviceLbBack, metalLbBack],
  accepts: {
    'address-ends:NAMESPACE/SERVICE': 'that Service loses an address that Cilium announces',
    'address-moves:NAMESPACE/SERVICE':
      "that Service gets the nodes' addresses, and its present address stops answering",
  },
  about: ['deletes-pools', 'undoes-commit', 'restarts-pods-back', 'uninstalls-cilium'],
  reads: ['kube', 'balancers', 'k3s', 'unit', 'installation'],
  find: (now, run) => [
    ...(run.effects.has('deletes-pools') || leavesCilium(now, run) ? newAddressesEnd(run, now) : []),
    ...(run.effects.has('uninstalls-cilium') ? [...serviceLbComesBack(run, now), ...metalLbComesBack(run, now)] : []),
  ],
  reason:
    "A rollback gives each Service that the run has moved the address of the former load balancer. A newer Service has no such address, and a take-over can't switch on what another machine's run has switched off.",
  remedy: 'Give these Services another load balancer first, or roll back from the machine that has the run.',
  restsOn: { source: 'K3s v1.37.4, pkg/cloudprovider/servicelb.go' },
  examples: [
    {
      in: 'rollback',
      fires: {
        's1.k3s.flags': {
          'disable+': { value: 'servicelb', from: '/etc/rancher/k3s/config.yaml.d/zz-cni-migrate.yaml' },
        },
        'kube.services.0.type': 'LoadBalancer',
      },
      remedy: 'undo',
    },
  ],
}
