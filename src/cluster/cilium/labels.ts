import type { Facts } from '../../model/facts/facts.ts'

export type Labels = Readonly<Record<string, string>>

/**
 * Marks nodes that Cilium's agents may run on, while its DaemonSet is limited to such nodes: the canary first, the lifeboat
 * last. Used as a node label and as the chart's `nodeSelector`.
 */
export const admittedLabel: Labels = { 'cni-migrate.io/cilium': 'admitted' }

/**
 * Marks nodes whose new pods join Cilium while flannel still runs. The label is the one of Cilium's own guide.
 */
export const onCiliumLabel: Labels = { 'io.cilium.migration/cilium-default': 'true' }

export const labelsOf = ({ kube }: Pick<Facts, 'kube'>, node: string): Labels =>
  kube.nodes.find(({ name }) => name === node)?.labels ?? {}

/** Whether a node's labels, or the `nodeSelector` of a chart's values, include all of `wanted`. */
export const hasLabels = (labels: unknown, wanted: Labels): boolean =>
  typeof labels === 'object' &&
  labels !== null &&
  Object.entries(wanted).every(([key, value]) => Reflect.get(labels, key) === value)

/** A merge patch for `metadata.labels` that removes these labels. */
export const labelRemoval = (labels: Labels): Readonly<Record<string, null>> =>
  Object.fromEntries(Object.keys(labels).map((key) => [key, null]))

/** The facts after a merge patch of a node's labels. */
export function withLabels(facts: Facts, target: string, patch: Readonly<Record<string, string | null>>): Facts {
  const all = Object.entries({ ...labelsOf(facts, target), ...patch })
  const labels = Object.fromEntries(all.filter((label): label is [string, string] => label[1] !== null))
  const nodes = facts.kube.nodes.map((one) => (one.name === target ? { ...one, labels } : one))
  return { ...facts, kube: { ...facts.kube, nodes } }
}

/**
 * An annotation of the agents' pods. It changes with each stage, which makes Kubernetes restart the agents: a change of
 * chart values alone does not.
 */
export const stageAnnotation = 'cni-migrate.io/stage'

/** The ConfigMap in kube-system that says which network carries the pods during a move in place. */
export const decisionName = 'cni-migrate-handover'
