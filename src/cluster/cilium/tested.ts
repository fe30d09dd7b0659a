/** What is tested: what the gate of a release has run on a real cluster, and rolled back. Pure. */
import semver from 'semver'
import type { Facts } from '../facts/facts.ts'
import { unusualNetwork } from '../flannel/network.ts'
// npm run schema writes it from the gate's results.
import gateProofs from './tested.json' with { type: 'json' }

export interface Proof {
  cilium: string
  /** As `unusualNetwork` names it. */
  network: readonly string[]
  stages: readonly string[]
}

const isOfSeries = (version: string, other: string): boolean =>
  semver.satisfies(semver.coerce(version) ?? '', `${semver.major(other)}.${semver.minor(other)}.x`)

/** The release of this version's series with which the stage has passed on a network like this cluster's. */
export const testedRelease = (
  stage: string,
  version: string,
  facts: Pick<Facts, 'nodes' | 'kube'>,
  proofs: readonly Proof[] = gateProofs,
): string | undefined =>
  proofs.find(
    ({ cilium, network, stages }) =>
      isOfSeries(version, cilium) && stages.includes(stage) && String(network) === String(unusualNetwork(facts)),
  )?.cilium

/** `Cilium 1.20.5, host-gw and dual-stack` */
export const setUpOf = (version: string, facts: Pick<Facts, 'nodes' | 'kube'>): string =>
  new Intl.ListFormat('en-GB').format([`Cilium ${version}`, ...unusualNetwork(facts)])
