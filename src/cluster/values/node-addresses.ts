/**
 * Cilium can drop packets to all other ports of a load balancer's address, and ServiceLB publishes those of the nodes:
 * docs/versions.md#known-faults
 */

import { parseYaml } from '../../base/yaml-text.ts'
import { type Finding, isBlocking } from '../../engine/model.ts'
import type { CiliumSettings } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, firstFew } from '../../model/steps/finding.ts'
import { dropsAtOwnNode, dropsOtherPorts, servesBalancersBesideKubeProxy } from '../cilium/release-table.ts'
import { chartVersionOf } from '../cilium/standing.ts'
import { flannelRuns } from '../flannel/flags.ts'
import { serviceLbRuns } from '../k3s/service-flags.ts'
import { servesServices } from './datapath.ts'
import type { Values } from './paths.ts'
import { valueAt } from './value-checks.ts'

// Measured with 1.19.4, and with a build from before 1.20.0.

/** A release of Cilium, as it runs or will run. */
export interface Release {
  version: string
  values: Values
}

export const noKnownBug = about('cilium-known-faults', 'no known bug of this Cilium release affects the cluster')

/** With the chart's default, Cilium takes every load balancer's address for one that it gave out itself. */
export const claimsAddresses = (values: unknown): boolean =>
  (valueAt(values, 'defaultLBServiceIPAM') ?? 'lbipam') === 'lbipam'

/** With it, the operator gives out addresses, and the agents still leave those alone that ServiceLB publishes. */
export const sparesNodes = '--default-lb-service-ipam=none'

export function argsOf(values: unknown): unknown[] {
  const args = valueAt(values, 'extraArgs')
  return Array.isArray(args) ? args : []
}

/** LoadBalancer Services at the address of a node, as ServiceLB publishes them. */
export function servicesAtNodes({ kube, nodes }: Pick<Facts, 'kube' | 'nodes'>): string[] {
  const ofNodes = new Set([
    ...kube.nodes.map(({ internalIp }) => internalIp),
    ...Object.values(nodes).map(({ address }) => address),
  ])
  // While its pods restart, ServiceLB publishes no address.
  const served = new Set(
    kube.pods.map(
      ({ labels }) =>
        `${labels['svccontroller.k3s.cattle.io/svcnamespace']}/${labels['svccontroller.k3s.cattle.io/svcname']}`,
    ),
  )
  return kube.services
    .filter(({ type }) => type === 'LoadBalancer')
    .map(({ namespace, name, addresses }) => ({ name: `${namespace}/${name}`, addresses }))
    .filter(({ name, addresses }) => served.has(name) || addresses?.some((address) => ofNodes.has(address)))
    .map(({ name }) => name)
}

/** Whether a Service has a node's address, or the next one would get it. */
export const publishesNodes = (facts: Facts): boolean => serviceLbRuns(facts) || servicesAtNodes(facts).length > 0

/** Whether the first LoadBalancer Service would get a node's address, as far as that harms. */
const isOneServiceAway = (facts: Facts, version: string): boolean => serviceLbRuns(facts) || dropsAtOwnNode(version)

/**
 * The chart values that keep a release from cutting pods off from the nodes. They would also switch off Cilium's own
 * load balancer addresses, so a cluster that announces those and has no Service at a node goes without.
 */
export function protectingValues(
  facts: Facts,
  { version, values }: { version: string; values: unknown },
): { defaultLBServiceIPAM?: 'none' } {
  const announces = ['l2announcements.enabled', 'bgpControlPlane.enabled'].some((path) => valueAt(values, path))
  const isExposed = servicesAtNodes(facts).length > 0 || (!announces && isOneServiceAway(facts, version))
  return dropsOtherPorts(version) && isExposed ? { defaultLBServiceIPAM: 'none' } : {}
}

const theFault = (version: string): string =>
  `Cilium ${version} drops packets to a load balancer's address on every port that no Service uses, and ServiceLB uses the addresses of the nodes (cilium#44430)`

/** What the fault does to a cluster with these Services at its nodes, and whether that is so now. */
function harm(facts: Facts, { version, values }: Release, services: string): [isNow: boolean, what: string] {
  const replacesKubeProxy = servesServices(values)
  if (dropsAtOwnNode(version))
    return replacesKubeProxy
      ? [true, `Without kube-proxy, ${services} can cut off the nodes themselves, including SSH`]
      : [true, `With ${services}, no pod reaches a node`]
  const what = `With ${services}, no pod reaches another node`
  if (!replacesKubeProxy && !servesBalancersBesideKubeProxy(version))
    return [false, `${what}, at the latest without kube-proxy`]
  return facts.kube.nodes.length > 1 ? [true, what] : [false, `${what}, as soon as such a Service exists`]
}

/** Empty: the release lacks the fault. */
function judged(facts: Facts, release: Release, fix: string): Finding[] {
  const { version, values } = release
  if (!dropsOtherPorts(version)) return []
  const say = (what: string) => `${theFault(version)}. ${what}`
  if (!claimsAddresses(values) || argsOf(values).includes(sparesNodes))
    return [noKnownBug.fine(say('The values avoid that. Keep them while ServiceLB runs'))]
  const services = firstFew(servicesAtNodes(facts))
  if (services === '') {
    // Where Cilium gives out the addresses and ServiceLB is off, the value would take them away.
    const isExposed = serviceLbRuns(facts) || 'defaultLBServiceIPAM' in protectingValues(facts, release)
    const later =
      "No Service has such an address now. The first Service with a node's address would cut pods off from the nodes"
    return [isExposed ? noKnownBug.warns(say(later), fix) : noKnownBug.fine(say("No Service has a node's address"))]
  }
  const [isNow, what] = harm(facts, release, services)
  return [noKnownBug[isNow ? 'blocks' : 'warns'](say(`${what}, unless defaultLBServiceIPAM is none`), fix)]
}

/** Of a release that a run will install. */
export const nodesSpared = (facts: Facts, release: Release): Finding[] =>
  judged(facts, release, 'write defaultLBServiceIPAM: none in your values, or switch ServiceLB off')

/** With the values that a run ends with. */
export function nodesSparedAtEnd(facts: Facts, cilium: CiliumSettings, values: Values): Finding[] {
  // The run switches ServiceLB off.
  if (cilium.loadBalancerPool !== undefined) return []
  const version = chartVersionOf(facts) ?? cilium.version
  return nodesSpared(facts, { version, values }).filter(isBlocking)
}

/** @param version counts if the release names none, as a HelmChart object with a packed chart */
function installedRelease({ kube }: Pick<Facts, 'kube'>, version: string): Release | null {
  const { chart } = kube.cilium
  return chart && { version: chart.version ?? version, values: parseYaml(chart.values) ?? {} }
}

/** A run of an earlier release has installed Cilium without the value, or somebody has taken it out. */
function repairing(facts: Facts): string {
  if (!flannelRuns(facts))
    return "add defaultLBServiceIPAM: none where your own tool keeps Cilium's values. If you have no such tool: migrate plan --runbook after-update"
  return Object.values(facts.nodes).some(({ handover }) => handover)
    ? 'install Cilium again, now with that value: migrate rollback --to keeper, then migrate resume'
    : 'run migrate rollback, and plan again: the move now sets that value'
}

/** Of the installed release. */
export function nodesSparedNow(facts: Facts, version: string): Finding[] {
  const release = installedRelease(facts, version)
  return release === null ? [] : judged(facts, release, repairing(facts))
}

/** The protecting values that the installed release lacks. */
export function lackingValues(facts: Facts, version: string): { defaultLBServiceIPAM?: 'none' } {
  const release = installedRelease(facts, version)
  return release !== null && claimsAddresses(release.values) ? protectingValues(facts, release) : {}
}

/** The cause and its fix, if pods do not reach the nodes and the installed Cilium may do that; otherwise null. */
export function whyNodesCutOff(facts: Facts, version: string): { detail: string; fix: string } | null {
  const [found] = servicesAtNodes(facts).length === 0 ? [] : nodesSparedNow(facts, version)
  return found?.fix === undefined ? null : { detail: found.detail, fix: found.fix }
}
