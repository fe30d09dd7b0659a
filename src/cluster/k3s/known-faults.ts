/** Releases of K3s with faults that matter to a move: docs/versions.md#known-faults */
import semver from 'semver'
import type { Trait } from '../../base/releases.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, type Check } from '../../model/steps/finding.ts'
import { hasEtcd } from '../datastore/kind.ts'
import { mayNotStartWithoutFlannel, savesSnapshotElsewhere } from './release-table.ts'

interface Fault {
  check: Check
  isIn: Trait
  what: string
  source: string
  touches(facts: Facts): boolean
}

const faults: readonly Fault[] = [
  {
    check: about('k3s-without-flannel', 'K3s starts without flannel'),
    isIn: mayNotStartWithoutFlannel,
    what: 'may not start when only flannel is switched off. This move also switches the policy controller off, which avoids the fault',
    source: 'k3s#9570',
    touches: () => true,
  },
  {
    check: about('k3s-snapshot-fault', 'K3s saves a snapshot on the server that is asked'),
    isIn: savesSnapshotElsewhere,
    what: 'may save a snapshot on the server that the flag "server:" names, and not on the one that is asked. The run then stops before its first change',
    source: 'k3s#10513',
    touches: (facts) =>
      hasEtcd(facts) && Object.values(facts.nodes).some(({ etcd, k3s }) => etcd && k3s.flags.server !== undefined),
  },
]

/** Each of these faults was repaired in every series that had it. */
const firstWithout = (isIn: Trait, version: string): string =>
  isIn(version) ? firstWithout(isIn, semver.inc(version, 'patch') ?? '') : version

export function knownK3sFaults(facts: Facts): Finding[] {
  const versions = new Set(Object.values(facts.nodes).map(({ k3s }) => semver.coerce(k3s.version)?.version ?? ''))
  return faults
    .filter(({ touches }) => touches(facts))
    .flatMap(({ check, isIn, what, source }) =>
      [...versions]
        .filter((version) => isIn(version))
        .map((version) =>
          check.warns(
            `K3s ${version} ${what} (${source})`,
            `upgrade K3s to ${firstWithout(isIn, version)} or later first`,
          ),
        ),
    )
}
