/** Which release of Cilium fits which cluster: docs/versions.md#which-cilium */

import semver from 'semver'
import { releases } from '../../base/releases.ts'
import type { Facts } from '../../model/facts/facts.ts'
import {
  crashesOnLinux72,
  type Linux,
  linuxBeforeSeries,
  minorOf,
  needsBtfForSockets,
  type Series,
  series,
} from './release-table.ts'

export const rehearseFirst = 'test the move on a copy of your cluster first: migrate rehearse'

/** undefined: not known here. */
export const seriesOf = (version: string): Series | undefined =>
  series.find(({ newest }) => minorOf(newest) === minorOf(version))

export const isAfterKnownSeries = releases(`>${minorOf(series[0].newest)}`)

/** The answers of older agents were never read. Before 1.15, they have no `cilium-dbg`. */
export const reportsInKnownFormat = releases(`>=${minorOf(series.at(-1)?.newest ?? series[0].newest)}`)

/** For a release that is newer than all known ones, what the newest needs. */
export const linuxFor = (version: string): Linux =>
  (isAfterKnownSeries(version) ? series[0] : seriesOf(version))?.linux ?? linuxBeforeSeries

/** Whether this release of Cilium runs on this kernel. false for a kernel's version that can't be compared. */
export function isKernelEnough(kernel: string, version: string): boolean {
  const { kernel: least, rhel } = linuxFor(version)
  const rhelBuild = Number(/^4\.18\.0-(\d+)\..*el8/.exec(kernel)?.[1] ?? 0)
  return semver.gte(semver.coerce(kernel) ?? '0.0.0', least) || (rhel !== undefined && rhelBuild >= rhel.build)
}

/** As the cluster reports them, such as `v1.34.10+k3s1` and `6.8.0-45-generic`. */
export interface ClusterVersions {
  kubernetes: string | null
  kernels: readonly string[]
  /** Whether a kernel is known to have no BTF. */
  lacksBtf?: boolean
}

export const versionsOf = ({ kube, nodes }: Facts): ClusterVersions => ({
  kubernetes: kube.version,
  kernels: [...new Set(Object.values(nodes).map(({ host }) => host.kernel))],
  lacksBtf: Object.values(nodes).some(({ kernel }) => kernel?.btf === false),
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

/** The kernel on which `crashesOnLinux72` matters. The same agents did start on Linux 7.3. */
export const isLinux72 = (kernel: string): boolean => semver.satisfies(semver.coerce(kernel) ?? '', '7.2.x')

/** Nearly all values replace kube-proxy sooner or later, and `migrate` changes no version. So it must run with those too. */
function runsOn(release: string, { kernels, lacksBtf }: ClusterVersions): boolean {
  if (lacksBtf && needsBtfForSockets(release)) return false
  return kernels.every((kernel) => isKernelEnough(kernel, release) && !(isLinux72(kernel) && crashesOnLinux72(release)))
}

/**
 * The newest patch release of each series that runs on every kernel. An older one may lack a known fault, but it also lacks
 * fixes of which nothing is known here. First comes the newest that Cilium tests with this Kubernetes, or else with the nearest:
 * the CRDs of 1.20 have rules that an old Kubernetes does not know.
 */
export function fittingReleases(cluster: ClusterVersions): string[] {
  const distance = (one: Series) => distanceOf(one, cluster.kubernetes)
  return series
    .toSorted((a, b) => distance(a) - distance(b))
    .map(({ newest }) => newest)
    .filter((release) => semver.prerelease(release) === null && runsOn(release, cluster))
}

/** If none runs on every kernel, it leaves the kernels to pre-flight. */
export function bestRelease(cluster: ClusterVersions): string {
  return fittingReleases(cluster)[0] ?? bestRelease({ kubernetes: cluster.kubernetes, kernels: [] })
}
