/** MetalLB, and Cilium's LB-IPAM and L2 announcements, each with its delay. Only after `installMetalLb` or `installOperator`. */
import { isDeepStrictEqual } from 'node:util'
import type { KubeObject } from '../../../src/access/kube/api.ts'
import { valueAt } from '../../../src/cluster/values/value-checks.ts'
import { announcedBySpeaker, metalLbProgram, speakerRights } from '../../support/metallb-objects.ts'
import { configKey } from './cilium.ts'
import { due } from './schedule.ts'
import type { ClusterState } from './state.ts'

type Objects = ClusterState['objects']

export const balancerKinds = [
  'IPAddressPool',
  'L2Advertisement',
  'ServiceL2Status',
  'CiliumLoadBalancerIPPool',
  'CiliumL2AnnouncementPolicy',
]

const keyOf = ({ kind, metadata }: KubeObject) => `${kind} ${metadata.namespace ?? ''}/${metadata.name}`
const ofKind = (objects: Objects, kind: string) => Object.values(objects).filter((one) => one.kind === kind)
const addressOf = (service: KubeObject) =>
  (valueAt(service, 'status.loadBalancer.ingress') as { ip: string }[] | undefined)?.[0]?.ip
const withAddress = (objects: Objects) => ofKind(objects, 'Service').filter(addressOf)
const isLease = ({ metadata }: KubeObject) => metadata.name.startsWith('cilium-l2announce-')

const workloads = {
  speaker: 'DaemonSet metallb-system/speaker',
  controller: 'Deployment metallb-system/controller',
  operator: 'Deployment kube-system/cilium-operator',
}
const podKeyOf = (workload: string) => workload.replace(/^\w+/, 'Pod')

export const controllerRuns = ({ objects }: ClusterState): boolean => podKeyOf(workloads.controller) in objects

/** As an object that can be scaled, with a pod. */
export function installOperator({ objects }: ClusterState): void {
  objects[workloads.operator] = {
    apiVersion: 'apps/v1',
    kind: 'Deployment',
    metadata: { namespace: 'kube-system', name: 'cilium-operator' },
    spec: { replicas: 2, selector: { matchLabels: { name: 'cilium-operator' } } },
  }
}

export function installMetalLb(state: ClusterState, more: readonly KubeObject[]): void {
  installOperator(state)
  for (const object of [metalLbProgram('speaker'), metalLbProgram('controller'), speakerRights, ...more])
    state.objects[keyOf(object)] = object
}

/** One pod stands for all of a workload. */
const runPod = (key: string) => (objects: Objects) => {
  const workload = objects[key]
  if (workload === undefined) return
  const nodeSelector = Object.keys(valueAt(workload, 'spec.template.spec.nodeSelector') ?? {})
  const count = valueAt(workload, 'spec.replicas') === 0 || nodeSelector.length > 1 ? 0 : 1
  objects[key] = { ...workload, status: { readyReplicas: count, numberReady: count, desiredNumberScheduled: count } }
  const { namespace = '', name } = workload.metadata
  const labels = valueAt(workload, 'spec.selector.matchLabels') as Record<string, string>
  if (count === 0) delete objects[podKeyOf(key)]
  else
    objects[podKeyOf(key)] ??= {
      apiVersion: 'v1',
      kind: 'Pod',
      metadata: { namespace, name, labels, uid: `uid-of-${name}` },
      spec: { hostNetwork: true, containers: [] },
      status: { phase: 'Running', conditions: [{ type: 'Ready', status: 'True' }] },
    }
}

function speak(objects: Objects): void {
  const isOn =
    podKeyOf(workloads.speaker) in objects &&
    ofKind(objects, 'L2Advertisement').some((one) => !valueAt(one, 'spec.nodeSelectors'))
  for (const status of ofKind(objects, 'ServiceL2Status')) delete objects[keyOf(status)]
  for (const status of isOn ? withAddress(objects).map(announcedBySpeaker) : []) objects[keyOf(status)] = status
}

function elect(objects: Objects): void {
  const isOn = (objects[configKey]?.data as Record<string, string> | undefined)?.['enable-l2-announcements'] === 'true'
  const holderIdentity = isOn && ofKind(objects, 'CiliumL2AnnouncementPolicy').length > 0 ? 's1' : ''
  for (const { metadata } of withAddress(objects)) {
    const name = `cilium-l2announce-${metadata.namespace}-${metadata.name}`
    const lease = {
      apiVersion: 'coordination.k8s.io/v1',
      kind: 'Lease',
      metadata: { namespace: 'kube-system', name },
      spec: { holderIdentity },
    }
    if (holderIdentity !== '' || keyOf(lease) in objects) objects[keyOf(lease)] = lease
  }
}

/** An operator that has seen a pool takes away every address that is in none. Its pod remembers that. */
function allocate(objects: Objects): void {
  const pod = objects[podKeyOf(workloads.operator)]
  const pools = ofKind(objects, 'CiliumLoadBalancerIPPool')
  if (pod === undefined || (pools.length === 0 && !pod.isAwake)) return
  objects[keyOf(pod)] = { ...pod, isAwake: true }
  const blocks = pools.flatMap((pool) => valueAt(pool, 'spec.blocks') as { start: string; stop: string }[])
  for (const service of withAddress(objects)) {
    const address = addressOf(service) ?? ''
    if (!blocks.some(({ start, stop }) => start <= address && address <= stop))
      objects[keyOf(service)] = { ...service, status: {} }
  }
  for (const service of ofKind(objects, 'Service').filter((one) => !addressOf(one))) {
    const ip = service.metadata.annotations?.['lbipam.cilium.io/ips']
    if (ip && blocks.some(({ start, stop }) => start <= ip && ip <= stop))
      objects[keyOf(service)] = { ...service, status: { loadBalancer: { ingress: [{ ip }] } } }
  }
  for (const pool of pools)
    objects[keyOf(pool)] = { ...pool, status: { conditions: [{ type: 'cilium.io/IPsUsed', status: 'Unknown' }] } }
}

const actors: Record<string, { act(objects: Objects): void; takesMs: [number, number] }> = {
  ...Object.fromEntries(
    Object.entries(workloads).map(([name, key]) => [name, { act: runPod(key), takesMs: [2_000, 8_000] }]),
  ),
  speak: { act: speak, takesMs: [100, 700] },
  elect: { act: elect, takesMs: [100, 700] },
  allocate: { act: allocate, takesMs: [0, 1] },
}

export function reconcileBalancers(state: ClusterState): void {
  const { objects } = state
  if (!(workloads.operator in objects)) return
  const announcers = [
    ...(ofKind(objects, 'ServiceL2Status').length > 0 ? ['MetalLB'] : []),
    ...(ofKind(objects, 'Lease').some((one) => isLease(one) && valueAt(one, 'spec.holderIdentity')) ? ['Cilium'] : []),
  ]
  const by = announcers.join(' and ') || 'nobody'
  if (state.announced?.at(-1)?.by !== by) state.announced = [...(state.announced ?? []), { by, sinceMs: state.nowMs }]
  for (const [name, { act, takesMs }] of Object.entries(actors)) {
    const after = { ...objects }
    act(after)
    if (!isDeepStrictEqual(after, objects)) due(state, `balancer:${name}`, ...takesMs)
  }
}

/** The Service that has the address, if a node answers ARP for it. */
export function announcedAt({ objects }: ClusterState, address: string): KubeObject | undefined {
  const service = withAddress(objects).find((one) => addressOf(one) === address)
  const lease = objects[`Lease kube-system/cilium-l2announce-${service?.metadata.namespace}-${service?.metadata.name}`]
  return lease && valueAt(lease, 'spec.holderIdentity') ? service : undefined
}

export const balancerActs = (state: ClusterState, name: string): void => actors[name]?.act(state.objects)
