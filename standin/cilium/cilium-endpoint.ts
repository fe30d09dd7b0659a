import { type ApiClient, ApiError, type ApiObject } from '../context.ts'
import type { Endpoint, Endpoints } from './endpoints.ts'
import { ciliumEndpoints } from './kube-paths.ts'
import type { Verdict } from './policy.ts'

const enforcement = (allowed: unknown) => ({ enforcing: Boolean(allowed), state: '<status disabled>' })

/** The CiliumEndpoint of a pod: named like it, owned by it (as Cilium 1.13.9 writes it). null: it has no identity yet. */
export function ciliumEndpoint(endpoint: Endpoint, verdict: Verdict | undefined, nodeIp: string): ApiObject | null {
  const { known, 'k8s-namespace': namespace = '', 'k8s-pod-name': name = '' } = endpoint
  if (known === null) return null
  return {
    apiVersion: 'cilium.io/v2',
    kind: 'CiliumEndpoint',
    metadata: {
      name,
      namespace,
      labels: known.podLabels,
      ownerReferences: [{ apiVersion: 'v1', kind: 'Pod', name, uid: known.uid }],
    },
    status: {
      encryption: {},
      'external-identifiers': {
        'container-id': endpoint['container-id'],
        'k8s-namespace': namespace,
        'k8s-pod-name': name,
        'pod-name': `${namespace}/${name}`,
      },
      id: endpoint.id,
      identity: {
        id: known.identity,
        labels: Object.entries(known.labels).map(([key, value]) => `k8s:${key}=${value}`),
      },
      'named-ports': known.namedPorts,
      networking: { addressing: [{ ipv4: endpoint.addressing.ipv4 }], node: nodeIp },
      policy: { egress: enforcement(verdict?.egress), ingress: enforcement(verdict?.ingress) },
      state: 'ready',
      'visibility-policy-status': '<status disabled>',
    },
  }
}

const pathOf = ({ metadata }: ApiObject) => `${ciliumEndpoints(metadata.namespace ?? '')}/${metadata.name}`
const unlessMissing = (error: unknown) => {
  if (!(error instanceof ApiError && error.code === 404)) throw error
}

/** @returns a function that gives each pod of the node its object, and deletes those of pods that have lost their endpoint */
export function endpointPublisher(api: ApiClient, nodeIp: string): (endpoints: Endpoints) => Promise<void> {
  const published = new Map<string, string>()
  return async ({ all, verdicts }) => {
    const objects = all.flatMap((one) => ciliumEndpoint(one, verdicts.get(one.id), nodeIp) ?? [])
    const wanted = new Map(objects.map((object) => [pathOf(object), object]))
    for (const [path, object] of wanted) {
      if (published.get(path) === JSON.stringify(object)) continue
      const { metadata, status } = object
      const patched = await api.patch(path, { metadata, status }).catch(unlessMissing)
      if (!patched) await api.create(ciliumEndpoints(metadata.namespace ?? ''), object)
      published.set(path, JSON.stringify(object))
    }
    for (const path of published.keys().filter((one) => !wanted.has(one))) {
      await api.delete(path).catch(unlessMissing)
      published.delete(path)
    }
  }
}
