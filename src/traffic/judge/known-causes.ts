/** Why a path is lost, where the facts show it. Pure. */

import { podsBehind } from '../../access/kube/services.ts'
import { staleOf } from '../../changes/cleanup/stale-host-ports.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { lostValues } from '../../cluster/values/lost-values.ts'
import { whyNodesCutOff } from '../../cluster/values/node-addresses.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { TrafficPath } from '../probes/facts.ts'
import { nodeAddress, nodeAt, podOf } from '../probes/pairs.ts'
import { hopsOf } from '../probes/path-ends.ts'
import { whyForbidden } from './edits.ts'
import type { Tried } from './paths.ts'

export interface Cause {
  says: string
  fix: string
}
export type Explain = (lost: Tried) => Cause | null

type NorthSouth = Pick<TrafficPath, 'kind' | 'from' | 'fromNode' | 'address' | 'port'>
type Finder<Of = NorthSouth> = (path: Of, now: Facts) => Cause | null

/**
 * Whether a pod sends to a node whose address a load balancer has, at a port that is not the load balancer's. A pod
 * behind a host port does so when it answers that node.
 */
function isAtTakenAddress({ kind, from, fromNode, address, port }: NorthSouth, now: Facts): boolean {
  const isAnswer = kind === 'host-port' && from.startsWith('node:')
  const node = isAnswer ? fromNode : podOf(now, from) && nodeAt(now, address)
  if (!node) return false
  const taking = now.kube.services.filter(
    ({ type, addresses }) => type === 'LoadBalancer' && addresses?.some((one) => nodeAt(now, one) === node),
  )
  return taking.length > 0 && (isAnswer || !taking.some(({ ports }) => ports.some((one) => one.port === port)))
}

/** ServiceLB's addresses are host ports too. */
const staleRules: Finder = ({ kind, address, port }, now) => {
  const node = now.nodes[nodeAt(now, address) ?? '']
  if (!['host-port', 'load-balancer'].includes(kind) || !node || !staleOf(now, node)?.ports.includes(port)) return null
  return {
    says: `On ${node.name}, the chain CNI-HOSTPORT-DNAT still sends the port to a sandbox that is gone`,
    fix: `on ${node.name}, list the rules: iptables -t nat -L CNI-HOSTPORT-DNAT -n --line-numbers. Delete those whose id is not in k3s crictl pods --no-trunc: iptables -t nat -D CNI-HOSTPORT-DNAT NUMBER`,
  }
}

/** Rules that portmap could not delete meanwhile stay after the repair, and are named then. */
const lostPortmap: Finder = ({ kind }, now) => {
  if (!['host-port', 'load-balancer'].includes(kind)) return null
  const paths = Object.keys(lostValues(now, true)).filter((path) => /^(cni|extraConfig)\./.test(path))
  if (paths.length === 0) return null
  return {
    says: `Cilium has lost ${paths.join(', ')}`,
    fix: 'restore the missing Helm values of Cilium, as the finding about them in this output says. Then run migrate verify again',
  }
}

const noReadyPod: Finder<Tried> = (path, now) => {
  const service = hopsOf(path, now).at(-1)?.service
  if (!service || Object.keys(service.selector).length === 0) return null
  if (podsBehind(now.kube.pods, service).some(({ ready }) => ready)) return null
  return {
    says: `The Service ${namespacedName(service)} has no ready pod`,
    fix: `see why: kubectl -n ${service.namespace} get pods. If it is not needed any more, delete the Service and what refers to it`,
  }
}

const dnsDenied: Finder<Tried> = (path) => {
  if (path.sort !== 'dns' || path.allowed) return null
  const [namespace = ''] = path.from.split('/')
  return {
    says: `Egress policies in ${namespace} deny DNS under Cilium, and allowed it under kube-router`,
    fix: allowDns(namespace),
  }
}

export const allowDns = (namespace: string): string =>
  `unless this is intended, allow UDP and TCP port 53 to the namespace kube-system in an egress policy of ${namespace}`

export const allowThem =
  'if an application needs these connections, allow them. To see what changed under Cilium: migrate policies'

const policies: Finder<Tried> = (path, now) => {
  const says = whyForbidden(path, now)
  return says === null ? null : { says, fix: allowThem }
}

function northSouthOf(path: Tried, now: Facts): NorthSouth | null {
  if (path.sort === 'host-port') return { ...path, kind: 'host-port', address: nodeAddress(path.toNode ?? '', now) }
  return path.sort === 'north-south' ? path : null
}

/** @param version Cilium's, in the inventory */
export function causesIn(version: string, now: Facts): Explain {
  const fault = whyNodesCutOff(now, version)
  const knownFault: Finder = (path) =>
    fault && isAtTakenAddress(path, now) ? { says: fault.detail, fix: fault.fix } : null
  const first = <Of>(finders: readonly Finder<Of>[], path: Of | null) =>
    path && finders.reduce<Cause | null>((found, finder) => found ?? finder(path, now), null)
  return (path) =>
    first([knownFault, lostPortmap, staleRules], northSouthOf(path, now)) ??
    first([noReadyPod, dnsDenied, policies], ['large', 'tunnel', 'new-pod', 'flow'].includes(path.sort) ? null : path)
}
