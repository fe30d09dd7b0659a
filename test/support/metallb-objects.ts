/** MetalLB's objects as its manifest makes them, with what `migrate` reads. */
import type { KubeObject } from '../../src/access/kube/api.ts'

export const metalLbNamespace = 'metallb-system'

const ofMetalLb = (kind: string, name: string, spec: object): KubeObject => ({
  apiVersion: 'metallb.io/v1beta1',
  kind,
  metadata: { name, namespace: metalLbNamespace },
  spec,
})

export const addressPool = (name: string, addresses: string, more = {}) =>
  ofMetalLb('IPAddressPool', name, { addresses: [addresses], ...more })

export const advertisement = (name: string, spec = {}) => ofMetalLb('L2Advertisement', name, spec)

export const announcedBySpeaker = ({ metadata: { namespace, name } }: KubeObject): KubeObject => ({
  ...ofMetalLb('ServiceL2Status', `l2-${namespace}-${name}`, {}),
  status: { serviceNamespace: namespace, serviceName: name },
})

export const speakerRights: KubeObject = {
  apiVersion: 'rbac.authorization.k8s.io/v1',
  kind: 'ClusterRoleBinding',
  metadata: { name: 'metallb-system:speaker' },
  subjects: [{ kind: 'ServiceAccount', name: 'speaker', namespace: metalLbNamespace }],
}

export function metalLbProgram(component: 'speaker' | 'controller', metadata = {}, args: string[] = []): KubeObject {
  const containers = [{ image: `quay.io/metallb/${component}:v0.15.3`, args }]
  return {
    apiVersion: 'apps/v1',
    kind: component === 'speaker' ? 'DaemonSet' : 'Deployment',
    metadata: { name: component, namespace: metalLbNamespace, ...metadata },
    spec: {
      ...(component === 'controller' && { replicas: 1 }),
      selector: { matchLabels: { app: 'metallb', component } },
      template: { spec: { nodeSelector: { 'kubernetes.io/os': 'linux' }, containers } },
    },
  }
}

/** @param title `namespace/name` */
export function balanced(
  title: string,
  address: string | null,
  { spec = {}, ...metadata }: Record<string, object> = {},
): KubeObject {
  const [namespace = '', name = ''] = title.split('/')
  return {
    apiVersion: 'v1',
    kind: 'Service',
    metadata: { namespace, name, ...metadata },
    spec: { type: 'LoadBalancer', ...spec },
    status: { loadBalancer: address === null ? {} : { ingress: [{ ip: address }] } },
  }
}
