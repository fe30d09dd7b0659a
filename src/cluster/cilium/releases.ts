/** Which release of Cilium fits which cluster. State of December 2026: docs/facts/versions.md#cilium */
import semver from 'semver'
import type { Facts } from '../facts/facts.ts'
import { isKernelEnough } from '../host/kernel-checks.ts'

interface Series {
  /** The newest release that is known here. */
  newest: string
  /** Minor versions of Kubernetes 1 that Cilium tests it with: Documentation/network/kubernetes/compatibility.rst */
  kubernetes: readonly [first: number, last: number]
}

/** The only release with which the move in place and the stages were run on a real K3s. */
export const releaseThatRan = '1.19.4'
export const rehearseFirst = 'try it on a twin of your cluster first: migrate rehearse'

/** The one to take if it fits: the series of `releaseThatRan`. */
const preferred: Series = { newest: '1.19.11', kubernetes: [32, 35] }

/** The better choice first. */
const series: readonly Series[] = [
  preferred,
  { newest: '1.20.5', kubernetes: [33, 36] },
  { newest: '1.17.18', kubernetes: [29, 32] },
  { newest: '1.18.12', kubernetes: [30, 33] },
  { newest: '1.16.19', kubernetes: [27, 30] },
]

/** undefined: not known here. */
export const testedKubernetes = (version: string): Series['kubernetes'] | undefined =>
  series.find(({ newest }) => semver.satisfies(newest, `${semver.major(version)}.${semver.minor(version)}.x`))
    ?.kubernetes

/** As the cluster reports them, such as `v1.34.10+k3s1` and `6.8.0-45-generic`. */
export interface ClusterVersions {
  kubernetes: string | null
  kernels: readonly string[]
}

export const versionsOf = ({ kube, nodes }: Facts): ClusterVersions => ({
  kubernetes: kube.version,
  kernels: Object.values(nodes).map(({ host }) => host.kernel),
})

/** By how many minor versions this Kubernetes is outside those that Cilium tests the series with. */
function distanceOf({ kubernetes: [first, last] }: Series, kubernetes: string | null): number {
  const minor = semver.coerce(kubernetes)?.minor
  return minor === undefined ? 0 : Math.max(first - minor, minor - last, 0)
}

const runsOn = ({ newest }: Series, kernels: readonly string[]): boolean =>
  kernels.every((kernel) => isKernelEnough(kernel, newest))

/** Of the releases that run on every kernel, the one that Cilium tests with this Kubernetes, or with the nearest. */
export function bestRelease({ kubernetes, kernels }: ClusterVersions): string {
  const running = series.filter((one) => runsOn(one, kernels))
  const [best = preferred] = running.toSorted((a, b) => distanceOf(a, kubernetes) - distanceOf(b, kubernetes))
  return best.newest
}

/**
 * Cilium for a new inventory. Running pods move only with the preferred series, so it is worth a Kubernetes next to those
 * that Cilium tests. Other clusters get their best release, and the default range.
 */
export const ciliumForCluster = (cluster: ClusterVersions): { version: string; podCidr?: 'keep' } =>
  runsOn(preferred, cluster.kernels) && distanceOf(preferred, cluster.kubernetes) <= 1
    ? { version: preferred.newest, podCidr: 'keep' }
    : { version: bestRelease(cluster) }
