import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { announcements } from '../../model/steps/announcements.ts'
import { about, firstFew, onEachNode, readAgain, unlessUnused } from '../../model/steps/finding.ts'
import { lacksPodOnSomeNode, localAddressNames } from './local-addresses.ts'

export const firewalldCheck = about('firewall-services', "firewalld lets Cilium's Services pass")

export function firewalldLetsCiliumServe(facts: Facts): Finding[] {
  return onEachNode(facts, 'firewall', firewalldCheck, ({ firewalld }, here) =>
    firewalld === null
      ? here.fine('firewalld is not active')
      : here.warns(
          'firewalld 1.2.1 and later can break TCP when Cilium replaces kube-proxy (cilium#35388)',
          'switch firewalld off on this node first, or be ready to roll back',
        ),
  )
}

export const affinityCheck = about('session-affinity', 'clients of Services with sessionAffinity keep their pod')

/** kube-proxy and Cilium do not know each other's clients. */
export function stickyServices({ kube }: Facts): Finding {
  if (kube.services.some(({ sticky }) => sticky === undefined))
    return affinityCheck.unsure('the saved facts do not say which Services have sessionAffinity', readAgain)
  const sticky = kube.services.flatMap(({ namespace, name, sticky }) => (sticky ? [`${namespace}/${name}`] : []))
  return sticky.length === 0
    ? affinityCheck.fine('no Service has sessionAffinity')
    : affinityCheck.warns(
        `when Cilium takes over from kube-proxy, each client of these Services may be sent to another pod once, despite sessionAffinity: ${firstFew(sticky)}`,
        "migrate can't see whether the application keeps sessions in a pod. If it does, tell its users that they may have to log in again",
      )
}

/**
 * kube-proxy lets pods of its cluster-cidr reach external addresses of such Services on every node. Cilium's pods have another range.
 */
export function localServices(facts: Facts): Finding[] {
  const { services } = facts.kube
  const here = about('external-addresses', 'pods reach the external addresses of Services')
  if (services.some(({ localOnly }) => localOnly === undefined))
    return [here.unsure('the saved facts do not say which Services have externalTrafficPolicy: Local', readAgain)]
  const found = services.filter((one) => one.localOnly && lacksPodOnSomeNode(facts, one))
  if (found.length === 0) return [here.fine('no Service with externalTrafficPolicy: Local lacks a pod on some node')]
  return [
    unlessUnused(
      facts,
      ({ client, via }) => client.kind === 'workload' && (via === 'external-address' || via === 'node'),
      here.harms(
        localAddressNames(found),
        `after the move, ${announcements['local-on-new-range']}: ${firstFew(found.map(namespacedName))}. Single sign-on and cert-manager's self-check call such addresses`,
        'run a pod of each of these Services on every node, or set cilium.podCidr in the inventory to keep',
      ),
    ),
  ]
}
