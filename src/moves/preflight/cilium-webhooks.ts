/** Admission webhooks that refuse requests while their own pods are down. Pure. */

import { podsOfService } from '../../access/kube/services.ts'
import { isMove } from '../../cluster/cilium/before-move.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { matches } from '../../cluster/policies/verdict.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { about, firstFew, orFine, readAgain } from '../../model/steps/finding.ts'
import { isOneNode, notRead } from './pod-checks.ts'

/** Resources that are written while pods move: by the run, by Cilium or by controllers. */
const written = new Set([
  '*',
  '*/*',
  'pods',
  'pods/*',
  'pods/status',
  'nodes',
  'leases',
  'cronjobs',
  'jobs',
  'daemonsets',
  'deployments',
  'helmcharts',
  'endpoints',
  'endpointslices',
  'configmaps',
  'secrets',
  'ciliumnodes',
  'ciliumendpoints',
  'ciliumidentities',
])

const reachable = about('webhooks-reachable', 'the API servers reach the admission webhooks')

export function webhookFindings(facts: Facts, podsRestart: boolean): Finding[] {
  const unread = notRead(reachable, facts, 'MutatingWebhookConfiguration', 'ValidatingWebhookConfiguration')
  if (unread.length > 0) return unread
  const { webhooks = [] } = facts.obstacles ?? {}
  const found = webhooks.flatMap(({ configuration, name, service, resources }) => {
    if (service === null) return []
    const pods = podsOfService(facts.kube, namespacedName(service))
    const webhook = `the webhook ${name} of ${configuration}, served by ${namespacedName(service)},`
    // It guards Longhorn's own objects and volumes, which `volumesSafe` speaks of.
    if (service.name === 'longhorn-admission-webhook') return []
    const affected = resources.filter((resource) => written.has(resource))
    if (affected.length === 0 || (pods.length > 0 && (!podsRestart || pods.every((pod) => pod.hostNetwork)))) return []
    return reachable.warns(
      `${webhook} ${pods.length === 0 ? 'has no running pod' : 'is down while its pods restart'}. Until the webhook answers, the API refuses changes to ${firstFew(affected)}`,
      `${isOneNode(facts) ? '' : 'run two replicas on different nodes, or '}set the webhook's failurePolicy to Ignore during the move`,
    )
  })
  return orFine(
    found,
    reachable,
    webhooks.length === 0
      ? 'no webhook has failurePolicy "Fail"'
      : `${webhooks.length} webhooks have failurePolicy "Fail", ${podsRestart ? 'none for resources that the move changes' : 'and their pods keep running'}`,
  )
}

/** Of the agent and the operator, as the chart gives them. */
const ciliumLabels = [
  { 'k8s-app': 'cilium', 'app.kubernetes.io/name': 'cilium-agent' },
  { 'io.cilium/app': 'operator', name: 'cilium-operator', 'app.kubernetes.io/name': 'cilium-operator' },
].map((labels) => ({ ...labels, 'app.kubernetes.io/part-of': 'cilium' }))

const exemption =
  'exempt kube-system: add {key: kubernetes.io/metadata.name, operator: NotIn, values: [kube-system]} to the matchExpressions of its namespaceSelector'

const sparesCilium = about('webhooks-spare-cilium', "Cilium's pods can be created while other pods are down")

/** Says nothing where there is no such webhook. `webhooks-reachable` says if they could not be read. */
function ciliumPodsAdmitted(facts: Facts): Finding[] {
  const system = facts.kube.namespaces.find(({ name }) => name === 'kube-system')?.labels ?? {}
  return (facts.obstacles?.webhooks ?? []).flatMap(({ configuration, name, service, resources, newPods }) => {
    if (service === null || newPods === null) return []
    const servers = podsOfService(facts.kube, namespacedName(service))
    if (servers.length > 0 && servers.every(({ hostNetwork }) => hostNetwork)) return []
    const webhook = `the webhook ${name} of ${configuration}`
    if (newPods === undefined)
      return resources.some((one) => ['pods', '*', '*/*'].includes(one))
        ? sparesCilium.unsure(`the saved facts do not tell whether ${webhook} must admit Cilium's pods`, readAgain)
        : []
    if (!matches(newPods.namespaces, system) || !ciliumLabels.some((labels) => matches(newPods.pods, labels))) return []
    const detail = `${webhook} must admit Cilium's pods${newPods.hasConditions ? ', unless its matchConditions exempt them' : ''}, and the pods of ${namespacedName(service)} that serve it will need Cilium. While the webhook's pods are down, no Cilium agent can be created, so both may stay down`
    return sparesCilium.harms([`webhook-needs-cilium:${configuration}/${name}`], detail, exemption)
  })
}

const everything = { matchLabels: {}, matchExpressions: [] }

export const webhooksHoldNothingUp: Rule = {
  checks: [sparesCilium, reachable],
  accepts: {
    'webhook-needs-cilium:CONFIGURATION/WEBHOOK': "that webhook's pods and Cilium's can keep each other down",
    'not-read:KIND': 'the API did not list the webhooks of this kind',
  },
  about: ['ends-trial', 'restarts-pods', 'applies-your-values'],
  step: 'agents-can-start',
  reads: ['kube', 'obstacles'],
  when: ({ made, effects }) => made.length === 0 || effects.has('ends-trial') || effects.has('switches-pods'),
  find: (now, run) => [
    ...webhookFindings(now, !run.effects.has('ends-trial') && !run.effects.has('serves-services')),
    ...(isMove(run) ? ciliumPodsAdmitted(now) : []),
  ],
  reason:
    'A webhook with `failurePolicy: Fail` refuses requests while its pods are down. flannel is a part of K3s, but Cilium is pods. So a webhook that must admit these, and whose own pods need Cilium, can keep both down.',
  remedy: 'Exempt `kube-system` from the webhook.',
  restsOn: { report: 'cozystack#3125' },
  examples: [
    {
      fires: { 'obstacles.webhooks.0.newPods': { namespaces: everything, pods: everything, hasConditions: false } },
      remedy: {
        'obstacles.webhooks.0.newPods.namespaces.matchExpressions+': {
          key: 'kubernetes.io/metadata.name',
          operator: 'NotIn',
          values: ['kube-system'],
        },
      },
    },
  ],
}
