/** Where policies of Cilium's own kinds have a say. Pure. */

import type { CiliumRule } from '../../access/kube/cilium-policy.ts'
import type { KubePod } from '../../access/kube/facts.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { firstFew } from '../../model/steps/finding.ts'
import { namespacedName } from '../pods/namespaced-name.ts'
import { hasEnded } from '../pods/readiness.ts'
import { flowNameOf } from '../pods/workload.ts'
import { type Direction, type End, type Evaluator, type Flow, matches, policiesOf } from './verdict.ts'

type Kube = Facts['kube']

export const ruleName = ({ namespace, name }: CiliumRule): string => (namespace ? `${namespace}/${name}` : name)

/** With those that Cilium adds for the namespace. */
function labelsOf({ namespaces }: Kube, { namespace, labels }: KubePod): Record<string, string> {
  const ofNamespace = Object.entries(namespaces.find(({ name }) => name === namespace)?.labels ?? {})
  return {
    ...labels,
    ...Object.fromEntries(ofNamespace.map(([key, value]) => [`io.cilium.k8s.namespace.labels.${key}`, value])),
    'io.kubernetes.pod.namespace': namespace,
  }
}

export function selects(
  kube: Kube,
  { namespace, pods, directions }: CiliumRule,
  end: End,
  direction: Direction,
): boolean {
  if (!directions.includes(direction) || end.kind === 'address') return false
  if (end.kind === 'node' || end.pod.hostNetwork)
    return pods === null && kube.cilium.config?.['enable-host-firewall'] === 'true'
  if (pods === null || (namespace && namespace !== end.pod.namespace)) return false
  const ofLabels = Object.entries(pods.matchLabels).map(([key, value]) => ({ key, operator: 'In', values: [value] }))
  const matchExpressions = [...ofLabels, ...pods.matchExpressions]
    .map((one) => ({ ...one, key: one.key.replace(/^(k8s|any):/, '') }))
    // A pod's service account and cluster are not read, so they may match.
    .filter(({ key }) => !key.startsWith('io.cilium.k8s.policy.'))
  return matches({ matchLabels: {}, matchExpressions }, labelsOf(kube, end.pod))
}

/** Each end, with the direction in which policies judge it. */
export const sidesOf = ({ from, to }: Flow): [End, Direction][] => [
  [from, 'Egress'],
  [to, 'Ingress'],
]

/** The NetworkPolicies that select an end of these connections, as `namespace/name`. */
export const policiesAtEnds = ({ selecting }: Evaluator, flows: readonly Flow[]): string[] =>
  flows
    .flatMap(sidesOf)
    .flatMap(([end, way]) => (end.kind === 'pod' ? selecting(end.pod, way).map(namespacedName) : []))

/** If so, NetworkPolicies alone do not tell whether it connects. */
export const isUnderRules = (kube: Kube, flow: Flow, rules: readonly CiliumRule[] = kube.cilium.rules ?? []): boolean =>
  rules.some((rule) => sidesOf(flow).some((side) => selects(kube, rule, ...side)))

const ways = { Ingress: 'to', Egress: 'from' } as const

/** A pod that a NetworkPolicy isolates too keeps only what that one allows. Any other pod is no longer isolated. */
export function changesWithout(kube: Kube, name: string): string {
  const rules = kube.cilium.rules?.filter((one) => ruleName(one) === name) ?? []
  const changes = kube.pods
    .filter((pod) => !hasEnded(pod))
    .flatMap((pod) =>
      rules.flatMap((rule) =>
        rule.directions
          .filter((direction) => selects(kube, rule, { kind: 'pod', pod }, direction))
          .map((direction) => {
            const isIsolated = policiesOf(kube.policies, pod, direction).length > 0
            const what = rule.denies.includes(direction) ? 'what it denies opens' : 'what only it allows closes'
            return { what: `${isIsolated ? what : 'all traffic opens'} ${ways[direction]}`, who: flowNameOf(pod) }
          }),
      ),
    )
  const texts = [...Map.groupBy(changes, ({ what }) => what)].map(
    ([what, own]) => `${what} ${firstFew([...new Set(own.map(({ who }) => who))])}`,
  )
  return texts.join('; ') || 'it selects no pod now'
}
