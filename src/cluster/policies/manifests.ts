import { yamlText } from '../../base/yaml-text.ts'
import { type Policy, typesOf } from './verdict.ts'

export const networkPolicy = { apiVersion: 'networking.k8s.io/v1', kind: 'NetworkPolicy' }
export const ciliumNetworkPolicy = { apiVersion: 'cilium.io/v2', kind: 'CiliumNetworkPolicy' }

/** Facts name every key. The API leaves out empty ones, and so do the manifests. */
export function trimmed(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(trimmed)
  if (typeof value !== 'object' || value === null) return value
  const entries = Object.entries(value).filter(([key, one]) => {
    if (one === null) return false
    // For these keys, absent and empty mean the same.
    const empty = Array.isArray(one) ? one.length === 0 : typeof one === 'object' && Object.keys(one).length === 0
    return !(empty && ['matchLabels', 'matchExpressions', 'from', 'to', 'ports', 'except'].includes(key))
  })
  return Object.fromEntries(entries.map(([key, one]) => [key, trimmed(one)]))
}

export const manifestOf = (object: object): string => yamlText(trimmed(object))

/** A NetworkPolicy as it is, to put it back later. */
export function policyManifest({ namespace, name, spec }: Policy, labels?: Record<string, string>): string {
  const { ingress, egress, podSelector } = spec
  const types = typesOf(spec)
  return manifestOf({
    ...networkPolicy,
    metadata: { name, namespace, ...(labels && { labels }) },
    spec: {
      podSelector,
      policyTypes: types,
      ...(types.includes('Ingress') ? { ingress } : {}),
      ...(types.includes('Egress') ? { egress } : {}),
    },
  })
}

/** Of a second policy beside the owner's. A name may have 253 characters. */
export const nameBeside = ({ name }: Policy, suffix: string): string =>
  `${name.slice(0, 253 - suffix.length - 1)}-${suffix}`

export const metadataBeside = (policy: Policy, suffix: string) => ({
  name: nameBeside(policy, suffix),
  namespace: policy.namespace,
  labels: { 'app.kubernetes.io/managed-by': 'cni-migrate' },
})

/** A second policy for the same pods. Policies add up, so the existing one stays as it is, and deleting this one undoes it. */
export function additionTo(policy: Policy, suffix: string, spec: object): { name: string; manifest: string } {
  const metadata = metadataBeside(policy, suffix)
  const object = { ...networkPolicy, metadata, spec: { podSelector: policy.spec.podSelector, ...spec } }
  return { name: metadata.name, manifest: manifestOf(object) }
}
