/** The edit of the list for each announcement of a plan. Whether one is in force follows from the cluster, so `verify` knows it too. Pure. */

import type { KubePod } from '../../access/kube/facts.ts'
import { podsBehind } from '../../access/kube/services.ts'
import { stageOf } from '../../cluster/cilium/health.ts'
import { isOnK3sRange } from '../../cluster/cilium/kept-range.ts'
import { servesBalancersBesideKubeProxy } from '../../cluster/cilium/release-table.ts'
import { isServiceLbGoing } from '../../cluster/k3s/service-flags.ts'
import { isOfServiceLb } from '../../cluster/pods/turns.ts'
import { ciliumOf } from '../../cluster/policies/enforcers.ts'
import { guardedPorts } from '../../cluster/policies/node-ports.ts'
import { atNode, policyVerdict } from '../../cluster/policies/verdict.ts'
import { hasPoliciesOff, policiesOff } from '../../cluster/values/policies-off.ts'
import { isInCidr } from '../../model/facts/cidr.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { type Announcement, announcements } from '../../model/steps/announcements.ts'
import { destinationOf, nodeAddress, nodeAt, podOf } from '../probes/pairs.ts'
import { hopsOf, podsOn } from '../probes/path-ends.ts'
import { selecting } from '../probes/representatives.ts'
import type { Tried } from './paths.ts'
import type { Edit } from './verdict.ts'

type Covers = (path: Tried, now: Facts, before: Facts) => boolean

const addressOf = (path: Tried): string | null => ('address' in path ? path.address : null)
const configOf = ({ kube }: Facts): Readonly<Record<string, string>> => kube.cilium.config ?? {}
const replacesKubeProxy = (facts: Facts): boolean => configOf(facts)['kube-proxy-replacement'] === 'true'
const isAtNodePort = (path: Tried): boolean =>
  ['host-port', 'node-port', 'load-balancer'].includes(destinationOf(path).scheme)

/** A move that restarts pods gives Cilium these values until its step `policies-on`. */
export const isRestartingPods = ({ kube }: Facts): boolean =>
  ['beside', 'node-by-node', 'carrying', 'auditing'].includes(String(stageOf(kube.cilium.chart?.values ?? '')))

const isControllerOff = ({ nodes }: Facts): boolean =>
  Object.values(nodes).some(({ k3s }) => k3s.flags['disable-network-policy']?.value.toLowerCase() === 'true')

const isOnCilium = (pod: KubePod, now: Facts): boolean =>
  isInCidr(pod.ip, configOf(now)['cluster-pool-ipv4-cidr'] ?? '')

/** Whether the plan has said that nothing enforces policies now, or nothing did before the run either. */
export function arePoliciesOpen(before: Facts, now: Facts): boolean {
  if (now.kube.cilium.config === null) return isControllerOff(now)
  if (!hasPoliciesOff(now)) return false
  return isRestartingPods(now) ? isControllerOff(now) : isChosen(before, now)
}

const isChosen = (before: Facts, now: Facts): boolean =>
  hasPoliciesOff(before) || (now.accepted ?? []).includes(policiesOff)

const isMixed = (now: Facts): boolean => isRestartingPods(now) && isControllerOff(now) && !hasPoliciesOff(now)

function crossesNetworks(path: Tried, now: Facts): boolean {
  const pods = podsOn(path, now)
  // A node translates or forwards the others, and so hides their sender.
  const isWithinOne = !isAtNodePort(path) && new Set(pods.map((pod) => isOnCilium(pod, now))).size < 2
  const isOfPods = podOf(now, path.from) !== undefined
  return !(isWithinOne && isOfPods) && pods.some((pod) => selecting(now.kube.policies, pod).length > 0)
}

/** The Service with `externalTrafficPolicy: Local` that a pod calls at a NodePort or an external address, and where its pods are. */
function localOf(path: Tried, now: Facts) {
  const client = podOf(now, path.from)
  // By its address too: the host port of ServiceLB's pod is the same path under another name.
  const isAt = ({ addresses = [], ports }: Facts['kube']['services'][number]) =>
    addresses.includes(addressOf(path) ?? '') && ports.some(({ port }) => port === path.port)
  const service =
    client && isAtNodePort(path) ? (now.kube.services.find(isAt) ?? hopsOf(path, now).at(-1)?.service) : undefined
  if (now.kube.cilium.config === null || !service?.localOnly) return null
  const ready = podsBehind(now.kube.pods, service).filter((pod) => pod.ready)
  return ready.length === 0 ? null : { service, isElsewhere: ready.every(({ node }) => node !== client?.node) }
}

/** Cilium refuses what has no backend, and for such an address it counts only those of the pod's node. */
const isLocalAddress: Covers = (path, now) => {
  const local = localOf(path, now)
  if (!local?.isElsewhere || path.sort !== 'north-south' || path.outcome !== 'refused') return false
  const { addresses = [], externalIps = [] } = local.service
  // A HelmChart object with a packed chart names no version.
  const version = now.kube.cilium.chart?.version
  const hasFault = !replacesKubeProxy(now) && (!version || servesBalancersBesideKubeProxy(version))
  return (hasFault ? addresses : externalIps).includes(path.address ?? '')
}

/** Those that Cilium would translate at a socket (CVE-2020-8554), and with Local all of pods. Clients outside must still arrive. */
const leavesForNetwork: Covers = (path, now) => {
  const [address, config] = [addressOf(path), configOf(now)]
  if (!replacesKubeProxy(now) || nodeAt(now, address) !== undefined) return false
  const services = now.kube.services.filter(({ externalIps = [] }) => externalIps.includes(address ?? ''))
  if (services.length === 0) return false
  const isMitigated = config['disable-external-ip-mitigation'] !== 'true'
  if (path.from.startsWith('node:')) return isMitigated
  const isAtSocket = config['bpf-lb-sock-hostns-only'] !== 'true'
  return path.from.includes('/') && ((isAtSocket && isMitigated) || services.every(({ localOnly }) => localOnly))
}

/** Beside kube-proxy, Cilium judges a sender by the node's address that it calls, and not by the pod behind the port. */
const isClosedByEgress: Covers = (path, now) => {
  if (path.sort !== 'north-south' || path.outcome !== 'timeout' || !isAtNodePort(path)) return false
  if (now.kube.cilium.config === null || replacesKubeProxy(now)) return false
  const [pod, name] = [podOf(now, path.from), nodeAt(now, path.address)]
  if (pod === undefined || name === undefined || path.address === null) return false
  const flow = { from: { kind: 'pod', pod }, to: atNode(name, path.address), port: path.port, protocol: 'TCP' } as const
  return policyVerdict(now.kube, flow, ciliumOf(now)).allowed === false
}

/** The pod's own node masquerades it, and in the trial no mark carries its identity past that. */
const isMasqueradedInTrial: Covers = (path, now) =>
  path.sort === 'north-south' &&
  path.outcome === 'timeout' &&
  path.from.includes('/') &&
  configOf(now)['enable-identity-mark'] === 'false' &&
  path.address === nodeAddress(path.fromNode ?? '', now) &&
  guardedPorts(now).some((name) => name === (path.service ?? path.pod))

const isOfServiceLbs = (path: Tried, facts: Facts): boolean =>
  ['load-balancer', 'ingress'].includes(destinationOf(path).scheme) || podsOn(path, facts).some(isOfServiceLb)

const edits: Record<Announcement, { closes: Covers } | { opens: Covers } | { closes: Covers; opens: Covers }> = {
  // A port that a firewall closed stays closed.
  'policies-open': { opens: (path, now, before) => path.sort !== 'firewalled' && arePoliciesOpen(before, now) },
  'flannel-pods-open': {
    opens: (path, now) => isMixed(now) && podsOn(path, now).some((pod) => !isOnCilium(pod, now)),
  },
  'stale-refusals': {
    closes: (path, now, before) =>
      isRestartingPods(now) &&
      isControllerOff(now) &&
      podsOn(path, now).some((pod) => !isOnCilium(pod, now) && !before.kube.pods.some(({ uid }) => uid === pod.uid)),
  },
  'networks-apart': {
    closes: (path, now) =>
      isMixed(now) &&
      crossesNetworks(path, now) &&
      now.kube.pods.some((pod) => !pod.hostNetwork && pod.phase === 'Running' && !isOnCilium(pod, now)),
  },
  'addresses-away': {
    closes: (path, now, before) => isServiceLbGoing(now) && [before, now].some((facts) => isOfServiceLbs(path, facts)),
  },
  // kube-proxy makes an exception only for K3s' own pod range.
  'local-on-new-range': {
    closes: (path, now) => localOf(path, now)?.isElsewhere === true && !isOnK3sRange(now) && !replacesKubeProxy(now),
  },
  'local-addresses': { closes: isLocalAddress },
  'local-node-ports': {
    closes: (path, now) =>
      localOf(path, now) !== null &&
      configOf(now)['routing-mode'] === 'native' &&
      !replacesKubeProxy(now) &&
      path.to.startsWith('node-port:') &&
      path.to !== `node-port:${podOf(now, path.from)?.node}`,
  },
  'external-ips': { closes: leavesForNetwork },
  'egress-to-node-ports': { closes: isClosedByEgress },
  'other-source': {
    closes: isMasqueradedInTrial,
    opens: (path) => path.from !== 'outside' && path.sort === 'north-south' && isAtNodePort(path),
  },
}

/** For a path that is not as its record. null: the plan has not announced that. */
export function announced(path: Tried, before: Facts, now: Facts): Edit | null {
  const isCovered = (name: Announcement): boolean => {
    const edit = edits[name]
    if (path.result === 'answers') return 'opens' in edit && edit.opens(path, now, before)
    return 'closes' in edit && edit.closes(path, now, before)
  }
  const name = (Object.keys(edits) as Announcement[]).find(isCovered)
  return name === undefined ? null : { reason: 'foretold', why: announcements[name] }
}
