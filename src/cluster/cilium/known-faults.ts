/** Releases of Cilium with faults that matter to a move: docs/facts/versions.md#known-faults */
import semver from 'semver'
import { parseYaml } from '../../base/yaml-text.ts'
import { type Finding, isBlocking } from '../../engine/model.ts'
import type { CiliumSettings } from '../../inventory/schema.ts'
import type { Facts } from '../facts/facts.ts'
import { kubeProxyRuns } from '../k3s/service-flags.ts'
import { ownValuesOfMove } from '../stages/from-the-start.ts'
import { about, firstFew, orFine } from '../steps/finding.ts'
import { bestRelease, type ClusterVersions, versionsOf } from './releases.ts'
import { valueAt } from './value-checks.ts'

/** A release of Cilium, as it runs or will run. */
interface Release {
  version: string
  values: unknown
  replacesKubeProxy: boolean
}

/** What a fault means for one cluster. */
interface Verdict {
  level: 'blocks' | 'warns' | 'fine'
  here: string
}

interface Fault {
  /** A range, as semver reads it. */
  releases: string
  what: string
  source: string
  judge(facts: Facts, release: Release): Verdict
}

const named = ({ namespace, name }: { namespace: string; name: string }): string => `${namespace}/${name}`

/** LoadBalancer Services at the address of a node, as ServiceLB publishes them. */
function servicesAtNodes({ kube, nodes }: Facts): string[] {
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
    .filter((service) => served.has(named(service)) || service.addresses?.some((address) => ofNodes.has(address)))
    .map(named)
}

/** With the chart's default, Cilium takes every load balancer's address for one that it gave out itself. */
const claimsAddresses = (values: unknown): boolean => (valueAt(values, 'defaultLBServiceIPAM') ?? 'lbipam') === 'lbipam'

const nodesCutOff: Fault = {
  releases: '>=1.19.0 <=1.19.4',
  what: "drops packets to all other ports of a load balancer's address, and ServiceLB uses the addresses of the nodes",
  source: 'cilium#44430',
  judge(facts, { values, replacesKubeProxy }) {
    const services = firstFew(servicesAtNodes(facts))
    const isOpen = claimsAddresses(values)
    if (services === '')
      return isOpen
        ? {
            level: 'warns',
            here: 'No Service has such an address now. The first one would cut pods off from the nodes',
          }
        : { level: 'fine', here: 'No Service has such an address' }
    if (replacesKubeProxy && isOpen)
      return { level: 'blocks', here: `Without kube-proxy, ${services} can cut off the nodes themselves, also SSH` }
    return isOpen
      ? { level: 'blocks', here: `With ${services}, no pod reaches a node unless defaultLBServiceIPAM is none` }
      : {
          level: 'warns',
          here: `${services} would cut pods off from the nodes. The run avoids that with defaultLBServiceIPAM: ${valueAt(values, 'defaultLBServiceIPAM')}, which must stay`,
        }
  },
}

const namespaceAdmitted: Fault = {
  releases: '>=1.19.0 <=1.19.4',
  what: "lets an ipBlock match all pods of the policy's namespace too",
  source: 'CVE-2026-56743',
  judge({ kube }, { values }) {
    // Only the name of the local cluster, which Cilium then adds to every peer, turns an ipBlock into a selector.
    if (valueAt(values, 'clustermesh.policyDefaultLocalCluster') === false)
      return { level: 'fine', here: 'clustermesh.policyDefaultLocalCluster: false avoids it' }
    const policies = kube.policies.filter(({ spec }) =>
      [...spec.ingress.flatMap(({ from }) => from), ...spec.egress.flatMap(({ to }) => to)].some(
        ({ ipBlock }) => ipBlock !== null,
      ),
    )
    return policies.length === 0
      ? { level: 'fine', here: 'No policy has an ipBlock' }
      : { level: 'blocks', here: `These policies would allow more than they say: ${firstFew(policies.map(named))}` }
  },
}

/** It only warns: agents of 1.19.4 did start on one kernel 7.3. */
const crashOnNewKernels: Fault = {
  releases: '>=1.18.0 <=1.18.13 || >=1.19.0 <=1.19.7 || >=1.20.0 <=1.20.1',
  what: 'is reported to crash at its start on Linux 7.2',
  source: 'cilium#48016',
  judge({ nodes }) {
    const newer = Object.values(nodes)
      .filter(({ host }) => semver.gte(semver.coerce(host.kernel) ?? '0.0.0', '7.2.0'))
      .map(({ name, host }) => `${name} (${host.kernel})`)
    return newer.length === 0
      ? { level: 'fine', here: 'Every kernel is older' }
      : { level: 'warns', here: `It may not start on ${firstFew(newer)}` }
  },
}

const faults: readonly Fault[] = [nodesCutOff, namespaceAdmitted, crashOnNewKernels]

/** A version that comes from the cluster can be any text. */
const has = (version: string, { releases }: Fault): boolean => semver.satisfies(semver.coerce(version) ?? '', releases)

/** Whether the release is known to have a fault, on whatever cluster. */
const hasKnownFault = (version: string): boolean => faults.some((fault) => has(version, fault))

/**
 * The chart values that keep a release from cutting pods off from the nodes. They would also switch off Cilium's own
 * load balancer addresses, so a cluster that announces those and has no ServiceLB goes without.
 */
export function protectingValues(facts: Facts, { version, values }: CiliumSettings): { defaultLBServiceIPAM?: 'none' } {
  const announces = ['l2announcements.enabled', 'bgpControlPlane.enabled'].some((path) => valueAt(values, path))
  const isNeeded = has(version, nodesCutOff) && (!announces || servicesAtNodes(facts).length > 0)
  return isNeeded ? { defaultLBServiceIPAM: 'none' } : {}
}

function releaseToTake(cluster: ClusterVersions): string {
  const best = bestRelease(cluster)
  // The newest release for an old Kubernetes can have the fault too.
  return hasKnownFault(best) ? `a release of ${semver.major(best)}.${semver.minor(best)} after ${best}` : best
}

function findings(facts: Facts, release: Release, among: readonly Fault[], fix: (take: string) => string): Finding[] {
  const title = 'no known bug of this Cilium release affects the cluster'
  const found = among
    .filter((fault) => has(release.version, fault))
    .map(({ what, source, judge }) => {
      const { level, here } = judge(facts, release)
      const detail = `Cilium ${release.version} ${what} (${source}). ${here}`
      return level === 'fine'
        ? about(title).fine(detail)
        : about(title)[level](detail, fix(releaseToTake(versionsOf(facts))))
    })
  return orFine(found, title, `none is known of ${release.version}`)
}

/** Each known fault of the release that the move installs, and what it means here. */
export function knownFaults(facts: Facts, cilium: CiliumSettings): Finding[] {
  const values = { ...protectingValues(facts, cilium), ...ownValuesOfMove(cilium) }
  const replacesKubeProxy = cilium.kubeProxyReplacement || !kubeProxyRuns(facts)
  return findings(
    facts,
    { version: cilium.version, values, replacesKubeProxy },
    faults,
    (take) =>
      `set cilium.version in the inventory to ${take}${'path' in cilium.chart ? ', and cilium.chart to its file' : ''}`,
  )
}

/** A HelmChart object with a packed chart has no version, so the inventory's counts. */
function installedRelease({ kube }: Facts, { version }: CiliumSettings): Omit<Release, 'replacesKubeProxy'> | null {
  const { chart } = kube.cilium
  return chart && { version: chart.version ?? version, values: parseYaml(chart.values) }
}

const upgrade = (take: string): string => `upgrade Cilium to ${take}: docs/after-the-move.md#upgrade-cilium`

/** Before the installed Cilium replaces kube-proxy. */
export function safeWithoutKubeProxy(facts: Facts, cilium: CiliumSettings): Finding[] {
  const release = installedRelease(facts, cilium)
  return release === null ? [] : findings(facts, { ...release, replacesKubeProxy: true }, [nodesCutOff], upgrade)
}

/** With the values that a run ends with. */
export function faultsAtEnd(facts: Facts, cilium: CiliumSettings, values: unknown): Finding[] {
  const version = facts.kube.cilium.chart?.version ?? cilium.version
  const replacesKubeProxy = String(valueAt(values, 'kubeProxyReplacement')) === 'true'
  const fix = (take: string) => `write defaultLBServiceIPAM: none in your values, or take Cilium ${take}`
  return findings(facts, { version, values, replacesKubeProxy }, [nodesCutOff], fix).filter(isBlocking)
}

/** The cause and its fix, if pods do not reach the nodes and the installed Cilium is known to do that; otherwise null. */
export function whyNodesCutOff(facts: Facts, cilium: CiliumSettings): { detail: string; fix: string } | null {
  const release = installedRelease(facts, cilium)
  if (release === null) return null
  const [found] = findings(facts, { ...release, replacesKubeProxy: false }, [nodesCutOff], upgrade)
  return found?.level === 'blocks' ? { detail: found.detail, fix: found.fix ?? '' } : null
}
