/**
 * flannel is a part of K3s, and Cilium is pods. A webhook that must admit these, and whose own pods need Cilium, can keep both
 * down (cozystack#3125). Pure.
 */

import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { matches } from '../../cluster/policies/verdict.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, readAgain } from '../../model/steps/finding.ts'
import { podsOf } from './pod-checks.ts'

/** Of the agent and the operator, as the chart gives them. */
const ciliumLabels = [
  { 'k8s-app': 'cilium', 'app.kubernetes.io/name': 'cilium-agent' },
  { 'io.cilium/app': 'operator', name: 'cilium-operator', 'app.kubernetes.io/name': 'cilium-operator' },
].map((labels) => ({ ...labels, 'app.kubernetes.io/part-of': 'cilium' }))

const exemption =
  'exempt kube-system: add {key: kubernetes.io/metadata.name, operator: NotIn, values: [kube-system]} to the matchExpressions of its namespaceSelector'

/** Says nothing where there is no such webhook. `webhooks-reachable` says if they could not be read. */
export function ciliumPodsAdmitted(facts: Facts): Finding[] {
  const check = about('webhooks-spare-cilium', "Cilium's pods can be created while other pods are down")
  const system = facts.kube.namespaces.find(({ name }) => name === 'kube-system')?.labels ?? {}
  return (facts.obstacles?.webhooks ?? []).flatMap(({ configuration, name, service, resources, newPods }) => {
    if (service === null || newPods === null) return []
    const servers = podsOf(facts, service)
    if (servers.length > 0 && servers.every(({ hostNetwork }) => hostNetwork)) return []
    const webhook = `the webhook ${name} of ${configuration}`
    if (newPods === undefined)
      return resources.some((one) => ['pods', '*', '*/*'].includes(one))
        ? check.unsure(`the saved facts do not tell whether ${webhook} must admit Cilium's pods`, readAgain)
        : []
    if (!matches(newPods.namespaces, system) || !ciliumLabels.some((labels) => matches(newPods.pods, labels))) return []
    const detail = `${webhook} must admit Cilium's pods${newPods.hasConditions ? ', unless its matchConditions exempt them' : ''}, and the pods of ${namespacedName(service)} that serve it will need Cilium. While the webhook's pods are down, no Cilium agent can be created, so both may stay down`
    return check.harms([`webhook-needs-cilium:${configuration}/${name}`], detail, exemption)
  })
}
