import type { KubeObject } from '../../../src/access/kube/api.ts'

/**
 * A hostile tenant, who may create anything in one namespace: pods that never start, and claim to be what a run waits
 * for.
 */
export function tenantObjects(nodes: readonly string[]): KubeObject[] {
  const pod = (name: string, nodeName: string, labels: Record<string, string>, status: object): KubeObject => ({
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { namespace: 'tenant', name, uid: `uid-of-tenant/${name}`, labels },
    spec: { nodeName, containers: [{ ports: [{ containerPort: 53 }] }] },
    status: { phase: 'Pending', conditions: [{ type: 'Ready', status: 'False' }], ...status },
  })
  return [
    { apiVersion: 'v1', kind: 'Namespace', metadata: { name: 'tenant', uid: 'uid-of-tenant' } },
    ...nodes.map((node) => pod(`dns-${node}`, node, { 'k8s-app': 'kube-dns' }, {})),
    ...nodes.map((node) => pod(`agent-${node}`, node, { 'k8s-app': 'cilium' }, { podIP: '10.52.0.200' })),
  ]
}
