import { z } from 'zod'
import { parseYaml } from '../../base/yaml-text.ts'
import { localApi } from '../../cluster/k3s/checks.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { dangerousWithTunnel } from '../../cluster/values/routing-checks.ts'
import { routingOf } from '../../cluster/values/routing-values.ts'
import { alwaysDangerous, dangersIn } from '../../cluster/values/value-checks.ts'
import type { Finding } from '../../engine/model.ts'
import { apiAddress, type Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { announcements } from '../../model/steps/announcements.ts'
import { about, firstFew, onEachNode, orFine, readAgain, unlessUnused } from '../../model/steps/finding.ts'
import { lacksPodOnSomeNode, localAddressNames } from './local-addresses.ts'

const apiValues = z.looseObject({
  k8sServiceHost: z.string().nullish(),
  k8sServicePort: z.union([z.string(), z.number()]).nullish(),
  k8s: z.looseObject({ apiServerURLs: z.string().nullish() }).nullish(),
})

/**
 * Without kube-proxy, agents that look for the API at its Service never start. The nodes try the
 * address that the inventory has, so the release must have the same.
 */
export function apiWithoutServices(facts: Facts, inventory: Inventory): Finding[] {
  const here = about('api-without-kube-proxy', "Cilium's agents find the API without kube-proxy")
  const values = apiValues.safeParse(parseYaml(facts.kube.cilium.chart?.values ?? '') ?? {}).data
  const urls = values?.k8s?.apiServerURLs
  if (urls)
    return [here.unsure(`the nodes did not test ${urls}`, 'make sure that none of these addresses is a Service')]
  if (!values?.k8sServiceHost)
    return [
      here.blocks(
        "the release's values have no k8sServiceHost, so the agents look for the API at its Service address, which does not work until the agents run",
        'set k8sServiceHost: 127.0.0.1 and k8sServicePort: 6444 in the values first',
      ),
    ]
  const { host, port } = apiAddress(inventory.cilium)
  const own = `${values.k8sServiceHost}:${values.k8sServicePort ?? ''}`
  if (own === `${host}:${port}`) return localApi(facts, inventory)
  return [
    here.blocks(
      `the release's values have the API at ${own}, but the nodes tested ${host}:${port}`,
      'in the inventory, under cilium.values, set k8sServiceHost and k8sServicePort to the values that the release has',
    ),
  ]
}

/** Whether the release's own values work without kube-proxy. Every agent restarts with them. */
export function servicesSafe({ kube }: Facts): Finding[] {
  const check = about('values-without-kube-proxy', "the release's values work without kube-proxy")
  const values = kube.cilium.chart?.values ?? ''
  const dangers = routingOf(values).mode === 'tunnel' ? [...alwaysDangerous, ...dangerousWithTunnel] : alwaysDangerous
  const fix = (path: string) => `remove ${path} from the release's values first. This restarts the agents too`
  return orFine(dangersIn(parseYaml(values), dangers, check, fix), check, 'no conflict found')
}

export function firewalldLetsCiliumServe(facts: Facts): Finding[] {
  return onEachNode(
    facts,
    'firewall',
    about('firewall-services', "firewalld lets Cilium's Services pass"),
    ({ firewalld }, here) =>
      firewalld === null
        ? here.fine('firewalld is not active')
        : here.warns(
            'firewalld 1.2.1 and later can break TCP when Cilium replaces kube-proxy (cilium#35388)',
            'switch firewalld off on this node first, or be ready to roll back',
          ),
  )
}

/** kube-proxy and Cilium do not know each other's clients. */
export function stickyServices({ kube }: Facts): Finding {
  const here = about('session-affinity', 'clients of Services with sessionAffinity keep their pod')
  if (kube.services.some(({ sticky }) => sticky === undefined))
    return here.unsure('the saved facts do not say which Services have sessionAffinity', readAgain)
  const sticky = kube.services.flatMap(({ namespace, name, sticky }) => (sticky ? [`${namespace}/${name}`] : []))
  return sticky.length === 0
    ? here.fine('no Service has sessionAffinity')
    : here.warns(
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
