/** Which release of Cilium fits which cluster. State of December 2026: docs/versions.md#which-cilium */
import semver from 'semver'
import type { Facts } from '../facts/facts.ts'
import { isKernelEnough, needsBtf } from '../host/kernel-checks.ts'

interface Series {
  /** The newest release that is known here. */
  newest: string
  /** Minor versions of Kubernetes 1 that Cilium tests it with: Documentation/network/kubernetes/compatibility.rst */
  kubernetes: readonly [first: number, last: number]
}

export const rehearseFirst = 'try it on a twin of your cluster first: migrate rehearse'

const latest: Series = { newest: '1.20.5', kubernetes: [33, 36] }

/** The newest first. */
const series: readonly Series[] = [
  latest,
  { newest: '1.19.11', kubernetes: [32, 35] },
  { newest: '1.18.12', kubernetes: [30, 33] },
  { newest: '1.17.18', kubernetes: [29, 32] },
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
  /** Whether a kernel is known to have no BTF. */
  lacksBtf?: boolean
}

export const versionsOf = ({ kube, nodes }: Facts): ClusterVersions => ({
  kubernetes: kube.version,
  kernels: Object.values(nodes).map(({ host }) => host.kernel),
  lacksBtf: Object.values(nodes).some(({ kernel }) => kernel?.btf === false),
})

/** By how many minor versions this Kubernetes is outside those that Cilium tests the series with. */
function distanceOf({ kubernetes: [first, last] }: Series, kubernetes: string | null): number {
  const minor = semver.coerce(kubernetes)?.minor
  return minor === undefined ? 0 : Math.max(first - minor, minor - last, 0)
}

const runsOn = ({ newest }: Series, { kernels, lacksBtf }: ClusterVersions): boolean =>
  kernels.every((kernel) => isKernelEnough(kernel, newest)) && !(lacksBtf && needsBtf(newest))

/** Of the releases that run on every kernel, the newest that Cilium tests with this Kubernetes, or with the nearest. */
export function bestRelease(cluster: ClusterVersions): string {
  const distance = (one: Series) => distanceOf(one, cluster.kubernetes)
  const [best = latest] = series.filter((one) => runsOn(one, cluster)).toSorted((a, b) => distance(a) - distance(b))
  return best.newest
}
