/** Which release of Cilium fits which cluster: docs/versions.md#which-cilium */

import semver from 'semver'
import type { Facts } from '../../model/facts/facts.ts'
import { ipv6PodRange } from '../flannel/network.ts'
import {
  type Linux,
  linuxBeforeSeries,
  minorOf,
  needsBtfForIpv6Nat,
  needsBtfForSockets,
  releases,
  type Series,
  series,
  skipsPolicyAfterItself,
} from './release-table.ts'

export const rehearseFirst = 'test the move on a copy of your cluster first: migrate rehearse'

/** undefined: not known here. */
export const seriesOf = (version: string): Series | undefined =>
  series.find(({ newest }) => minorOf(newest) === minorOf(version))

export const isAfterKnownSeries = releases(`>${minorOf(series[0].newest)}`)

/** For a release that is newer than all known ones, what the newest needs. */
export const linuxFor = (version: string): Linux =>
  (isAfterKnownSeries(version) ? series[0] : seriesOf(version))?.linux ?? linuxBeforeSeries

/** Whether this release of Cilium runs on this kernel. false for a kernel's version that can't be compared. */
export function isKernelEnough(kernel: string, version: string): boolean {
  const { kernel: least, rhel } = linuxFor(version)
  const rhelBuild = Number(/^4\.18\.0-(\d+)\..*el8/.exec(kernel)?.[1] ?? 0)
  return semver.gte(semver.coerce(kernel) ?? '0.0.0', least) || (rhel !== undefined && rhelBuild >= rhel.build)
}

export const testedKubernetes = (version: string): Series['kubernetes'] | undefined => seriesOf(version)?.kubernetes

/** As the cluster reports them, such as `v1.34.10+k3s1` and `6.8.0-45-generic`. */
export interface ClusterVersions {
  kubernetes: string | null
  kernels: readonly string[]
  /** Whether a kernel is known to have no BTF. */
  lacksBtf?: boolean
  /** Whether pods have IPv6 addresses. */
  hasIpv6?: boolean
}

export const versionsOf = ({ kube, nodes }: Facts): ClusterVersions => ({
  kubernetes: kube.version,
  kernels: Object.values(nodes).map(({ host }) => host.kernel),
  lacksBtf: Object.values(nodes).some(({ kernel }) => kernel?.btf === false),
  hasIpv6: ipv6PodRange({ nodes }) !== undefined,
})

/** By how many minor versions this Kubernetes is outside those that Cilium tests the series with. */
function distanceOf({ kubernetes: [first, last] }: Series, kubernetes: string | null): number {
  const minor = semver.coerce(kubernetes)?.minor
  return minor === undefined ? 0 : Math.max(first - minor, minor - last, 0)
}

/** Whether Cilium tests this release with this Kubernetes. */
export function testsKubernetes(version: string, kubernetes: string | null): boolean {
  const known = seriesOf(version)
  return known !== undefined && distanceOf(known, kubernetes) === 0
}

/** Nearly all values replace kube-proxy sooner or later, and `migrate` changes no version. So it must run with those too. */
function releaseFor(one: Series, { kernels, lacksBtf, hasIpv6 }: ClusterVersions): string | undefined {
  const release = (lacksBtf && one.withoutBtf) || one.newest
  const fails = lacksBtf && (hasIpv6 ? needsBtfForIpv6Nat : needsBtfForSockets)(release)
  return !fails && kernels.every((kernel) => isKernelEnough(kernel, release)) ? release : undefined
}

/** The newest patch release of this version's series that runs on every kernel. */
export function newestPatch(version: string, cluster: ClusterVersions): string | undefined {
  const own = seriesOf(version)
  return own && releaseFor(own, cluster)
}

/** Of the releases that run on every kernel and have no known hole in their policies, the newest that Cilium tests with this Kubernetes, or with the nearest. */
export function bestRelease(cluster: ClusterVersions): string {
  const distance = (one: Series) => distanceOf(one, cluster.kubernetes)
  const nearestFirst = series.toSorted((a, b) => distance(a) - distance(b))
  const running = nearestFirst.flatMap((one) => releaseFor(one, cluster) ?? [])
  return running.find((release) => !skipsPolicyAfterItself(release)) ?? running[0] ?? series[0].newest
}
