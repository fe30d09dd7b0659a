/** What is tested: what this minor release of migrate has run on a real cluster, and rolled back. Pure. */
import semver from 'semver'
import type { Facts } from '../../model/facts/facts.ts'
import { unusualNetwork } from '../flannel/network.ts'
// npm run schema writes it from the records of the tests.
import releaseTestProofs from './tested.json' with { type: 'json' }

export interface ClusterKind {
  k3s: string
  cilium: string
  servers: number
  /** As `unusualNetwork` names it. */
  network: readonly string[]
}

/** What a stage brings only on some clusters. It is tested only by a gate that had it too. */
export type Form = 'balances-in-pods' | 'from-servicelb' | 'from-metallb'

/** `k3s` and `cilium` serve only to compare. For a build that is of no tag, they are a series, such as `1.35`. */
export interface Proof extends ClusterKind {
  /** What people are told of K3s and Cilium: from which tags they were built, and whether with changes. */
  builds: string
  stages: readonly string[]
  /** Each is a `Form`. */
  forms: readonly string[]
}

const isOfSeries = (version: string, other: string): boolean =>
  semver.satisfies(semver.coerce(version) ?? '', `~${other.split('.', 2).join('.')}`)

/** The builds, with a Cilium of this version's series, with which the stage has passed on a network like this cluster's. */
export const testedBuilds = (
  stage: string,
  version: string,
  facts: Pick<Facts, 'nodes' | 'kube'>,
  { forms = [], proofs = releaseTestProofs }: { forms?: readonly Form[]; proofs?: readonly Proof[] } = {},
): string | undefined =>
  proofs.find(
    (proof) =>
      isOfSeries(version, proof.cilium) &&
      proof.stages.includes(stage) &&
      forms.every((form) => proof.forms.includes(form)) &&
      String(proof.network) === String(unusualNetwork(facts)),
  )?.builds

const seriesApart = (one: string, other: string): number =>
  Math.abs((semver.coerce(one)?.minor ?? 0) - (semver.coerce(other)?.minor ?? 0))

/** How far two clusters differ, with what matters most to a move first. */
const distances = (one: ClusterKind, other: ClusterKind): number[] => [
  seriesApart(one.cilium, other.cilium),
  [...one.network, ...other.network].filter((word) => one.network.includes(word) !== other.network.includes(word))
    .length,
  Math.abs(one.servers - other.servers),
  seriesApart(one.k3s, other.k3s),
  Math.abs((semver.coerce(one.k3s)?.patch ?? 0) - (semver.coerce(other.k3s)?.patch ?? 0)),
]

/** The cluster on which the move in place has passed that is most like this one, for the summary of a plan. */
export function closestTestText(cluster: ClusterKind, proofs: readonly Proof[] = releaseTestProofs): string {
  function byDistance(a: Proof, b: Proof): number {
    const ofB = distances(cluster, b)
    const gaps = distances(cluster, a).map((distance, at) => distance - (ofB[at] ?? 0))
    return gaps.find(Boolean) ?? 0
  }
  const [closest] = proofs.filter(({ stages }) => stages.includes('move')).sort(byDistance)
  if (closest === undefined) return 'this release of migrate has no recorded move on a real cluster: docs/status.md'
  const { servers, network, builds } = closest
  const shape = [`${servers} ${servers === 1 ? 'server' : 'servers'}`, ...(network.length === 0 ? ['VXLAN'] : network)]
  return `closest to this cluster: ${shape.join(', ')}, ${builds}`
}

/** `Cilium 1.20.5, host-gw and dual-stack` */
export const setUpOf = (version: string, facts: Pick<Facts, 'nodes' | 'kube'>): string =>
  new Intl.ListFormat('en-GB').format([`Cilium ${version}`, ...unusualNetwork(facts)])
