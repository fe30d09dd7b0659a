/** A journal says what a run did, not what is true today. These checks come before it goes on, in either direction. Pure. */
import type { Finding } from '../../engine/model.ts'
import { iptablesFitsWayBack } from '../cilium/old-iptables.ts'
import { isMigrated, standingOf } from '../cilium/standing.ts'
import { standingText } from '../cilium/standing-checks.ts'
import type { Facts } from '../facts/facts.ts'
import { parsedYaml } from '../facts/secrets.ts'
import { hasRunFlannel } from '../flannel/network.ts'
import { failureKeepsCilium } from '../release/failure-policy.ts'
import { managerPaused } from '../release/ownership.ts'
import { servesServices } from '../stages/stage.ts'
import { about, firstFew } from '../steps/finding.ts'
import { flagsSetBy, type RunChange, releasesIn, undoRemovesCilium, undoWritesValues } from './changes.ts'
import { flagsComeBack, networkFlags } from './flags.ts'
import { installerSame, type KnownRun, valuesSame, versionSame } from './release.ts'

/** For a run that has still to change Cilium's values. */
export const releaseStillOurs = (run: KnownRun, now: Facts): Finding[] => [
  ...managerPaused(now, 'change'),
  ...installerSame(run, now),
  ...versionSame(run, now),
  ...valuesSame(run, now, false),
  ...failureKeepsCilium(now, 'blocks'),
]

/** Whether anything that an owner may have changed matters to the undo of these changes. Nothing does to a switch back. */
export const needsLook = (undone: readonly RunChange[]): boolean =>
  undone.some((one) => undoRemovesCilium(one) || undoWritesValues(one)) ||
  flagsSetBy(undone).length > 0 ||
  endsCommit(undone)

/** A node that the run does not know would be left behind. One that joined with flannel, and has no agent, needs nothing. */
function noNewNodes({ inventory }: KnownRun, { kube }: Facts): Finding[] {
  const hasAgent = (name: string) => kube.cilium.agents.some(({ node }) => node === name)
  const names = kube.nodes
    .filter((node) => !hasRunFlannel(node) || hasAgent(node.name))
    .map(({ name }) => name)
    .filter((name) => !inventory.nodes.some((node) => node.name === name))
  const [first] = names
  if (first === undefined) return []
  return [
    about('nodes-of-run', 'the run knows every node').blocks(
      `${firstFew(names)} joined the cluster after this run, and a rollback would leave it on another network than the others`,
      `take it out of the cluster first: kubectl drain ${first} --ignore-daemonsets, remove K3s there (docs/after-the-move.md#stop-or-remove-a-node), then kubectl delete node ${first}. Install K3s there again after the rollback`,
    ),
  ]
}

/** Those that were there before the run were not enforced then either. */
function noCiliumPolicies({ facts }: KnownRun, { installation }: Facts): Finding[] {
  const added = installation?.policies.filter((name) => !facts.installation?.policies.includes(name)) ?? []
  if (added.length === 0) return []
  return [
    about('cilium-policies', 'no policy needs Cilium').blocks(
      `only Cilium enforces these policies, so what they forbid would be open: ${firstFew(added)}`,
      'write a NetworkPolicy for each one that you need. Then save and delete them. To list them: kubectl get cnp,ccnp -A',
    ),
  ]
}

/** flannel takes the pods back from a Cilium that they were committed to. Only the switch back in the trial is too urgent for a refusal. */
const endsCommit = (undone: readonly RunChange[]): boolean =>
  ['handover.committed', 'handover.switched'].every((name) => undone.some(({ operation }) => operation === name))

function releaseComesBack(run: KnownRun, now: Facts, undone: readonly RunChange[]): Finding[] {
  const [removes, writes] = [undone.some(undoRemovesCilium), undone.some(undoWritesValues)]
  // The former flags leave the pods to Cilium, also where the run has uninstalled it.
  const needsCilium = writes || (isMigrated(run.facts) && flagsSetBy(undone).length > 0)
  if (needsCilium && now.kube.cilium.chart === null)
    return [
      about('cilium-still-installed', "Cilium's release still exists").blocks(
        `the cluster is ${standingText(standingOf(now))}, and the release that this run changed is gone`,
        'this run can no longer be rolled back. To see what is possible: migrate plan',
      ),
    ]
  if (!removes && !writes) return endsCommit(undone) ? noCiliumPolicies(run, now) : []
  return [
    ...managerPaused(now, removes ? 'remove' : 'change'),
    ...installerSame(run, now),
    ...(writes ? versionSame(run, now) : []),
    ...valuesSame(run, now, !writes),
    // On the way to flannel, a rollback can do without its changes of values.
    ...(removes || endsCommit(undone) ? [] : failureKeepsCilium(now, 'blocks')),
    ...(removes || endsCommit(undone) ? noCiliumPolicies(run, now) : []),
  ]
}

export function rollbackFits(run: KnownRun, now: Facts, undone: readonly RunChange[]): Finding[] {
  const flags = flagsSetBy(undone)
  const removes = undone.some(undoRemovesCilium)
  const needsKubeProxy = releasesIn(undone).some(({ values }) => values && !servesServices(Object(parsedYaml(values))))
  const keys = removes
    ? networkFlags
    : [...flags.map(({ key }) => key), ...(needsKubeProxy ? ['disable-kube-proxy'] : [])]
  // In the order flannel-first, Cilium is gone before kube-router starts.
  const meetsKubeRouter =
    flags.some(({ key, value }) => key === 'disable-network-policy' && value === 'true') &&
    run.begun?.steps.some(({ stepId }) => stepId === 'cilium-beside')
  return [
    ...flagsComeBack(run.facts, now, flags, keys),
    ...(meetsKubeRouter ? iptablesFitsWayBack(now) : []),
    ...(now.kube.reachable ? [...releaseComesBack(run, now, undone), ...noNewNodes(run, now)] : []),
  ]
}
