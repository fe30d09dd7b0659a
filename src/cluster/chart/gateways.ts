/** Cilium's ingress and gateways are served by the Envoy of the node at which a packet arrives. Pure. */
import type { Facts } from '../../model/facts/facts.ts'
import { firstFew, namesOf } from '../../model/steps/finding.ts'
import { namespacedName } from '../pods/namespaced-name.ts'
import { isOn, type Values } from '../values/paths.ts'
import { valueAt } from '../values/value-checks.ts'
import type { Problem } from './agent-rules.ts'

/** Those that exist, and that these values keep. The names are those of Cilium's operator/pkg/model/translation. */
export function gatewayServices({ kube }: Facts, values: Values): string[] {
  const shared = valueAt(values, 'ingressController.service.name') ?? 'cilium-ingress'
  const isServed = (name: string) =>
    (isOn(values, 'gatewayAPI.enabled') && name.startsWith('cilium-gateway-')) ||
    (isOn(values, 'ingressController.enabled') && (name === shared || name.startsWith('cilium-ingress-')))
  return kube.services.filter(({ name }) => isServed(name)).map(namespacedName)
}

/** @param nodes those that have no Envoy because of `cause` */
export function gatewaysCut(
  facts: Facts,
  values: Values,
  nodes: readonly string[],
  cause: Pick<Problem, 'path' | 'what' | 'instead'>,
): Problem[] {
  const services = gatewayServices(facts, values)
  if (nodes.length === 0 || services.length === 0) return []
  const names = namesOf('gateway-unreachable', services)
  const what = `${cause.what}, so these Services of Cilium's ingress or gateways stop answering there: ${firstFew(services)}`
  return [
    { ...cause, level: 'blocks', what, names, losses: nodes.flatMap((node) => names.map((name) => ({ name, node }))) },
  ]
}
