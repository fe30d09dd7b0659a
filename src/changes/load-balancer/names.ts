/** The kinds and keys of MetalLB and Cilium, and the marks that a run leaves. */
import type { KindRef } from '../../access/kube/api.ts'

const ofMetalLb = (kind: string): KindRef => ({ apiVersion: 'metallb.io/v1beta1', kind })

export const kinds = {
  service: { apiVersion: 'v1', kind: 'Service' },
  pod: { apiVersion: 'v1', kind: 'Pod' },
  lease: { apiVersion: 'coordination.k8s.io/v1', kind: 'Lease' },
  daemonSet: { apiVersion: 'apps/v1', kind: 'DaemonSet' },
  deployment: { apiVersion: 'apps/v1', kind: 'Deployment' },
  clusterRoleBinding: { apiVersion: 'rbac.authorization.k8s.io/v1', kind: 'ClusterRoleBinding' },
  addressPool: ofMetalLb('IPAddressPool'),
  advertisement: ofMetalLb('L2Advertisement'),
  /** A speaker keeps one for each Service that it announces. */
  announced: ofMetalLb('ServiceL2Status'),
  peer: { apiVersion: 'metallb.io/v1beta2', kind: 'BGPPeer' },
  pool: { apiVersion: 'cilium.io/v2', kind: 'CiliumLoadBalancerIPPool' },
  alphaPool: { apiVersion: 'cilium.io/v2alpha1', kind: 'CiliumLoadBalancerIPPool' },
  policy: { apiVersion: 'cilium.io/v2alpha1', kind: 'CiliumL2AnnouncementPolicy' },
} as const satisfies Record<string, KindRef>

export interface Named {
  namespace: string
  name: string
}

export const titleOf = ({ namespace, name }: Named): string => `${namespace}/${name}`

export const ciliumOperator: Named = { namespace: 'kube-system', name: 'cilium-operator' }

/** A label that no node has. What selects it runs nowhere, and announces nothing. */
export const noNode = 'cni-migrate.io/switched-off'

/** On an object that is switched off: what it had before, as JSON. One request sets both, so a rollback always finds it. */
export const formerAnnotation = 'cni-migrate.io/before'

/** On the pools and policies that a run creates. */
export const writtenAnnotation = 'cni-migrate.io/written-from'

/** What a run may write on a Service, and where. */
export const marks = {
  /** The pool whose selector it must match. */
  pool: { place: 'labels', key: 'cni-migrate.io/pool' },
  /** `false`: no policy selects it, because its address is announced already. */
  announce: { place: 'labels', key: 'cni-migrate.io/announce' },
  ips: { place: 'annotations', key: 'lbipam.cilium.io/ips' },
  sharedAs: { place: 'annotations', key: 'lbipam.cilium.io/sharing-key' },
  sharedWith: { place: 'annotations', key: 'lbipam.cilium.io/sharing-cross-namespace' },
} as const
export type MarkName = keyof typeof marks
export const markNames = Object.keys(marks) as MarkName[]

/** Cilium's selectors see this as a label of every Service. */
export const namespaceLabel = 'io.kubernetes.service.namespace'

/** Without ServiceLB nobody removes it, and its Service can't be deleted. */
export const cleanupFinalizer = 'service.kubernetes.io/load-balancer-cleanup'
