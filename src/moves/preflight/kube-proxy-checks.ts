import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, firstFew, onEachNode, readAgain } from '../../model/steps/finding.ts'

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
