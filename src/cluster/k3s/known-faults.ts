/** Releases of K3s with faults that matter to a move: docs/versions.md#known-faults */
import semver from 'semver'
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, type Check } from '../../model/steps/finding.ts'
import { hasEtcd } from '../datastore/kind.ts'

interface Fault {
  check: Check
  /** Each range of faulty releases, and the first one of its series without the fault. */
  releases: Readonly<Record<string, string>>
  what: string
  source: string
  touches(facts: Facts): boolean
}

const faults: readonly Fault[] = [
  {
    check: about('k3s-without-flannel', 'K3s starts without flannel'),
    releases: { '1.26.13': '1.26.14', '1.27.10': '1.27.11', '1.28.6': '1.28.7', '1.29.1': '1.29.2' },
    what: 'may not start when only flannel is switched off. This move also switches the policy controller off, which avoids the fault',
    source: 'k3s#9570',
    touches: () => true,
  },
  {
    check: about('k3s-snapshot-fault', 'K3s saves a snapshot on the server that is asked'),
    releases: {
      '1.27.13 - 1.27.15': '1.27.16',
      '1.28.9 - 1.28.11': '1.28.12',
      '1.29.4 - 1.29.6': '1.29.7',
      '1.30.0 - 1.30.2': '1.30.3',
    },
    what: 'may save a snapshot on the server that the flag "server:" names, and not on the one that is asked. The run then stops before its first change',
    source: 'k3s#10513',
    touches: (facts) =>
      hasEtcd(facts) && Object.values(facts.nodes).some(({ etcd, k3s }) => etcd && k3s.flags.server !== undefined),
  },
]

export function knownK3sFaults(facts: Facts): Finding[] {
  const versions = new Set(Object.values(facts.nodes).map(({ k3s }) => semver.coerce(k3s.version)?.version ?? ''))
  return faults
    .filter(({ touches }) => touches(facts))
    .flatMap(({ check, releases, what, source }) =>
      Object.entries(releases).flatMap(([range, take]) =>
        [...versions]
          .filter((version) => semver.satisfies(version, range))
          .map((version) => check.warns(`K3s ${version} ${what} (${source})`, `upgrade K3s to ${take} or later first`)),
      ),
    )
}
