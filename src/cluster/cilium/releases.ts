/** Which release of Cilium fits which cluster. State of December 2026: docs/versions.md#which-cilium */
import semver from 'semver'
import type { Facts } from '../facts/facts.ts'
import { ipv6PodRange } from '../flannel/network.ts'
import { isKernelEnough } from '../host/kernel-checks.ts'

interface Series {
  /** The newest release that is known here. */
  newest: string
  /** The newest that can replace kube-proxy on a kernel without BTF, if that is an earlier one. */
  withoutBtf?: string
  /** Minor versions of Kubernetes 1 that Cilium tests it with: Documentation/network/kubernetes/compatibility.rst */
  kubernetes: readonly [first: number, last: number]
}

export const rehearseFirst = 'test the move on a copy of your cluster first: migrate rehearse'

const latest: Series = { newest: '1.20.5', kubernetes: [33, 36] }

/** The newest first. */
const series: readonly Series[] = [
  latest,
  { newest: '1.19.11', withoutBtf: '1.19.7', kubernetes: [32, 35] },
  { newest: '1.18.12', kubernetes: [30, 33] },
  { newest: '1.17.18', kubernetes: [29, 32] },
  { newest: '1.16.19', kubernetes: [27, 30] },
]

/**
 * The releases that need the kernel's BTF, as semver reads them.
 * - always: 1.20.2 loads no socket programs, and 1.20.0 fails with bpf.masquerade (cilium#48778, #47718).
 * - forSockets: the fix for Linux 7.2 asks the kernel's types in bpf_sock.c. 1.19 has it (cilium#48376), and 1.18 has
 *   another (#48405). That 1.19.8 is the first follows from the reports of that crash.
 * - forIpv6Nat: bpf/lib/nat.h has global functions, whose arguments the verifier checks by BTF (cilium#46511).
 */
export const needBtf = { always: '>=1.20.0', forSockets: '>=1.19.8', forIpv6Nat: '>=1.19.3' }

/** undefined: not known here. */
export const seriesOf = (version: string): Series | undefined =>
  series.find(({ newest }) => semver.satisfies(newest, `${semver.major(version)}.${semver.minor(version)}.x`))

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
  const fails = lacksBtf && semver.satisfies(release, hasIpv6 ? needBtf.forIpv6Nat : needBtf.forSockets)
  return !fails && kernels.every((kernel) => isKernelEnough(kernel, release)) ? release : undefined
}

/** Of the releases that run on every kernel, the newest that Cilium tests with this Kubernetes, or with the nearest. */
export function bestRelease(cluster: ClusterVersions): string {
  const distance = (one: Series) => distanceOf(one, cluster.kubernetes)
  const nearestFirst = series.toSorted((a, b) => distance(a) - distance(b))
  return nearestFirst.map((one) => releaseFor(one, cluster)).find(Boolean) ?? latest.newest
}
