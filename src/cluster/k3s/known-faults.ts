/** Releases of K3s with faults that matter to a move: docs/versions.md#known-faults */

import semver from 'semver'
import type { Trait } from '../../base/releases.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { about, type Check, firstFew } from '../../model/steps/finding.ts'
import { hasEtcd } from '../datastore/kind.ts'
import { runningVersion } from './identity-checks.ts'
import { mayNotStartWithoutFlannel, savesSnapshotElsewhere } from './release-table.ts'

const withoutFlannel = about('k3s-without-flannel', 'K3s starts without flannel')
const snapshot = about('k3s-snapshot-fault', 'K3s saves a snapshot on the server that is asked')

/** Each of these faults was repaired in every series that had it. */
const firstWithout = (isIn: Trait, version: string): string =>
  isIn(version) ? firstWithout(isIn, semver.inc(version, 'patch') ?? '') : version

export function knownK3sFaults(facts: Facts): Finding[] {
  const versions = new Set(Object.values(facts.nodes).map(({ k3s }) => semver.coerce(k3s.version)?.version ?? ''))
  const warn = (check: Check, isIn: Trait, what: string) =>
    [...versions]
      .filter((version) => isIn(version))
      .map((version) =>
        check.warns(`K3s ${version} ${what}`, `upgrade K3s to ${firstWithout(isIn, version)} or later first`),
      )
  const hasJoined = hasEtcd(facts) && Object.values(facts.nodes).some(({ etcd, k3s }) => etcd && k3s.flags.server)
  const mayNotStart =
    'may not start when only flannel is switched off. This move also switches the policy controller off, which avoids the fault (k3s#9570)'
  const savesElsewhere =
    'may save a snapshot on the server that the flag "server:" names, and not on the one that is asked. The run then stops before its first change (k3s#10513)'
  return [
    ...warn(withoutFlannel, mayNotStartWithoutFlannel, mayNotStart),
    ...(hasJoined ? warn(snapshot, savesSnapshotElsewhere, savesElsewhere) : []),
  ]
}

export const k3sReleaseFits: Rule = {
  checks: [about('k3s-same-version', 'all nodes run the same K3s version'), withoutFlannel, snapshot],
  about: ['switches-pods'],
  step: 'k3s-as-expected',
  reads: ['unit', 'k3s', 'etcd', 'kube'],
  onlyAtStart: true,
  find(now, _run, here) {
    const versions = [...new Set(Object.values(now.nodes).map((node) => runningVersion(now, node)))]
    const fix =
      'first upgrade all nodes to one release: after two changes at once the cause of a problem is hard to find'
    return [
      versions.length > 1
        ? here.warns(`the nodes run different releases of K3s: ${firstFew(versions)}`, fix)
        : here.fine(firstFew(versions)),
      ...knownK3sFaults(now),
    ]
  },
  reason:
    'Some releases of K3s have [a fault that matters to a move](../versions.md#known-faults). This rule only warns.',
  remedy: 'Upgrade all nodes to one release first.',
  restsOn: { report: 'k3s#9570, k3s#10513' },
  examples: [{ fires: { 'kube.nodes.0.kubeletVersion': 'v1.33.5+k3s1' }, remedy: 'undo' }],
}
