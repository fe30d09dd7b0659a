/** ServiceLB serves a LoadBalancer Service with host ports, so two such Services can't have the same port. Pure. */

import { serviceLbRuns } from '../../cluster/k3s/service-flags.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { isOn, type Values } from '../../cluster/values/paths.ts'
import { valueAt } from '../../cluster/values/value-checks.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { PlanningContext } from '../../model/steps/declare.ts'
import { about, firstFew } from '../../model/steps/finding.ts'
import { runAtEnd, whereIs } from './as-run.ts'

interface Balancer {
  /** The key that turns it on. */
  path: string
  name: string
  ports: number[]
}

/** The LoadBalancer Services without a class that the chart of 1.19 creates with these values. */
function balancersOf(values: Values): Balancer[] {
  const at = (path: string) => valueAt(values, path)
  const ofHubble = (part: string) =>
    isOn(values, `hubble.${part}.enabled`) && at(`hubble.${part}.service.type`) === 'LoadBalancer'
  const hasIngress =
    isOn(values, 'ingressController.enabled') &&
    !isOn(values, 'ingressController.hostNetwork.enabled') &&
    !at('ingressController.service.loadBalancerClass') &&
    (at('ingressController.service.type') ?? 'LoadBalancer') === 'LoadBalancer'
  const relayPort =
    Number(at('hubble.relay.servicePort')) || (isOn(values, 'hubble.relay.tls.server.enabled') ? 443 : 80)
  return [
    hasIngress && {
      path: 'ingressController.enabled',
      name: String(at('ingressController.service.name') ?? 'cilium-ingress'),
      ports: [80, 443],
    },
    ofHubble('ui') && { path: 'hubble.ui.service.type', name: 'hubble-ui', ports: [80] },
    ofHubble('relay') && { path: 'hubble.relay.service.type', name: 'hubble-relay', ports: [relayPort] },
  ].filter((one) => one !== false)
}

export const balancersCheck = about('chart-balancers', "the chart's LoadBalancer Services get an address")

export function balancersGetPorts(context: PlanningContext, now: Facts): Finding[] {
  if (!serviceLbRuns(now) || context.inventory.cilium.loadBalancerPool !== undefined) return []
  const balanced = now.kube.services.filter(({ type }) => type === 'LoadBalancer')
  const fresh = balancersOf(runAtEnd(context)).filter(
    ({ name }) => !balanced.some((one) => namespacedName(one) === `kube-system/${name}`),
  )
  return fresh.flatMap(({ path, name, ports }, index) => {
    const holders = [
      ...balanced
        .filter((one) => one.ports.some(({ protocol, port }) => protocol === 'TCP' && ports.includes(port)))
        .map(namespacedName),
      ...fresh.slice(0, index).flatMap((one) => (one.ports.some((port) => ports.includes(port)) ? one.name : [])),
    ]
    if (holders.length === 0) return []
    const them = ports.length === 1 ? `the port ${ports[0]}` : `the ports ${ports.join(' and ')}`
    return balancersCheck.blocks(
      `${whereIs(context, path)}: with ${path}, the Service ${name} needs ${them} of the nodes, where ServiceLB serves ${firstFew(holders)}. So ${name} would get no address, or take the place of that Service after a restart`,
      `remove ${path}, or the other Service. Or give each Service an address of its own, with cilium.loadBalancerPool in the inventory`,
    )
  })
}
