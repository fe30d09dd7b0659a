/** A journal says what a run did, not what is true today. These checks come before it continues, in either direction. Pure. */

import { metalLbOff } from '../../changes/load-balancer/metallb-off.ts'
import { formerAnnotation } from '../../changes/load-balancer/names.ts'
import { failureKeepsCilium } from '../../changes/release/failure-policy.ts'
import { managerKeptAway } from '../../changes/release/ownership.ts'
import { ciliumUninstalled } from '../../changes/release/uninstalled.ts'
import { iptablesFitsRollback } from '../../cluster/cilium/old-iptables.ts'
import { isMigrated, standingOf } from '../../cluster/cilium/standing.ts'
import { standingText } from '../../cluster/cilium/standing-checks.ts'
import { hasRunFlannel } from '../../cluster/flannel/network.ts'
import { containersSurviveStop } from '../../cluster/k3s/checks.ts'
import { argumentIn, isOwnDropIn } from '../../cluster/k3s/flag-edits.ts'
import { sameNodeNames, sameTokens } from '../../cluster/k3s/identity-checks.ts'
import { sameNodeAddresses } from '../../cluster/k3s/node-address.ts'
import { nothingPending, unitsLoaded } from '../../cluster/k3s/pending-flags.ts'
import { copiesAgree, editsSinceKept, sameProgram } from '../../cluster/k3s/restart-checks.ts'
import { isActive } from '../../cluster/k3s/unit.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { type Finding, isBlocking } from '../../engine/model.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { parsedYaml } from '../../model/facts/secrets.ts'
import { about, firstFew, namesOf } from '../../model/steps/finding.ts'
import { ciliumRangeUnused } from '../../moves/preflight/old-range.ts'
import { budgetsAllow, jobsSkipped, podsStartAgain } from '../../moves/preflight/pod-checks.ts'
import { policiesPause } from '../../moves/preflight/policies-paused.ts'
import { volumesSafe } from '../../moves/preflight/volume-checks.ts'
import { configEditsKept, newConfigEditsKept } from '../../moves/stages/config-edits.ts'
import { addedAgents, joinedNodes, withoutKubeProxyText } from '../../moves/stages/joined.ts'
import { servesServices } from '../../moves/stages/stage.ts'
import { flagsSetBy, type RunChange, releasesIn, undoRemovesCilium, undoWritesValues } from './changes.ts'
import { flagsComeBack, networkFlags } from './flags.ts'
import { policiesBeforeMove } from './move-start.ts'
import { type KnownRun, releaseSame, releaseSameSinceMoveBegan } from './release.ts'

/** For a run that has still to change Cilium's values. */
export const releaseStillOurs = (run: KnownRun, now: Facts): Finding[] => [
  ...managerKeptAway(now, 'change'),
  ...releaseSame(run, now, true),
  ...failureKeepsCilium(now, 'blocks'),
  ...newConfigEditsKept(run.facts, now),
]

/** Whether anything that an owner may have changed matters to the undo of these changes. Nothing does to a switch back. */
export const needsLook = (undone: readonly RunChange[]): boolean =>
  undone.some((one) => undoRemovesCilium(one) || undoWritesValues(one)) ||
  flagsSetBy(undone).length > 0 ||
  endsCommit(undone)

const nodesOfRun = about('nodes-of-run', 'the run knows every node')

/** A node that is not in the inventory would be left behind. */
const noMissingNodes = ({ inventory, facts }: KnownRun, { kube }: Facts): Finding[] =>
  joinedNodes(inventory, kube)
    .filter((name) => Object.hasOwn(facts.nodes, name))
    .map((name) =>
      nodesOfRun.blocks(
        `${name} is missing from the inventory, but it is part of this run and still a node of the cluster. The rollback cannot restore a node that the inventory does not list`,
        `put ${name} back into the inventory. If ${name} is gone for good, delete it from the cluster instead: kubectl delete node ${name}`,
      ),
    )

const newNodes = ({ inventory, facts }: KnownRun, { kube }: Facts): string[] =>
  joinedNodes(inventory, kube).filter((name) => !Object.hasOwn(facts.nodes, name))

/** For a rollback that changes the pods' network. A node that joined with flannel, and has no agent, needs nothing. */
function noNewNodes(run: KnownRun, now: Facts): Finding[] {
  const { nodes, cilium } = now.kube
  const joined = newNodes(run, now).filter(
    (name) =>
      !nodes.some((node) => node.name === name && hasRunFlannel(node)) ||
      cilium.agents.some(({ node }) => node === name),
  )
  return joined
    .slice(0, 1)
    .map((first) =>
      nodesOfRun.blocks(
        `${firstFew(joined)} joined the cluster after this run began. The rollback does not change a node that joined later, so its pods would be on another network than all others`,
        `take each such node out of the cluster first: run kubectl drain ${first} --ignore-daemonsets, remove K3s from it (docs/after-the-move.md#stop-or-remove-a-node), then run kubectl delete node ${first}. After the rollback, install K3s on it again`,
      ),
    )
}

/** Those that were there before the run were not enforced then either. */
export function noCiliumPolicies({ facts }: KnownRun, { installation }: Facts): Finding[] {
  const before = new Set(policiesBeforeMove(facts))
  const added = installation?.policies.filter((name) => !before.has(name)) ?? []
  if (added.length === 0) return []
  return [
    about('cilium-policies', 'no policy needs Cilium').blocks(
      `only Cilium enforces CiliumNetworkPolicies, so the rollback would allow the traffic that these forbid: ${firstFew(added)}`,
      'write a NetworkPolicy for each of these policies that you still need. Then save a copy of the CiliumNetworkPolicies, and delete them. To list them: kubectl get cnp,ccnp -A',
    ),
  ]
}

/** flannel takes the pods back from a Cilium that they were committed to. Only the switch back in the trial is too urgent for a refusal. */
export const endsCommit = (undone: readonly RunChange[]): boolean =>
  ['handover.committed', 'handover.switched'].every((name) => undone.some(({ operation }) => operation === name))

/** Without Cilium, its values do nothing. So a copy keeps all that the owner could lose. */
const savedInstead = (names: readonly string[]): Finding =>
  about('values-saved', 'your newer values of Cilium are saved').warns(
    `these values of Cilium were changed outside the run: ${firstFew(
      names.map((name) => name.replace('value-dropped:', '')),
      10,
    )}. Before the rollback uninstalls Cilium, it saves them in the run's folder, as backups/cluster/values-*.yaml`,
    'if a later move should have these values, copy them to your values file',
  )

export const promisesValues = ({ id }: Finding): boolean => id === 'values-saved'

function releaseComesBack(run: KnownRun, now: Facts, undone: readonly RunChange[]): Finding[] {
  const [removes, writes] = [undone.some(undoRemovesCilium), undone.some(undoWritesValues)]
  // The former flags leave the pods to Cilium, also where the run has uninstalled it.
  const needsCilium = writes || (isMigrated(run.facts) && flagsSetBy(undone).length > 0)
  if (needsCilium && now.kube.cilium.chart === null)
    return [
      about('cilium-still-installed', "Cilium's release still exists").blocks(
        `this run changed Cilium's helm release, and that release no longer exists. The cluster is ${standingText(standingOf(now))}`,
        'this run can no longer be rolled back. To see what you can do instead, run: migrate plan',
      ),
    ]
  if (!removes && !writes) return endsCommit(undone) ? noCiliumPolicies(run, now) : []
  return [
    ...managerKeptAway(now, removes ? 'remove' : 'change'),
    ...releaseSameSinceMoveBegan(run, now, writes).map((one) =>
      removes && one.accept ? savedInstead(one.accept) : one,
    ),
    // On the way to flannel, a rollback can do without its changes of values.
    ...(removes || endsCommit(undone) ? [] : [...failureKeepsCilium(now, 'blocks'), ...configEditsKept(now)]),
    ...(removes || endsCommit(undone) ? noCiliumPolicies(run, now) : []),
  ]
}

/** For a rollback in reverse order. One in rounds looks at each node before it restarts it. */
export const k3sStaysTheSame = (now: Facts): Finding[] =>
  [sameProgram, sameNodeNames, sameTokens, containersSurviveStop]
    .flatMap((check) => check(now, 'harms'))
    .filter(isBlocking)

/** A run or its rollback may have been interrupted between its edit of the unit and the reload. */
function withoutOwnEdits(node: NodeFacts, planned: NodeFacts | undefined): NodeFacts {
  const { files, flags, unloadedFiles = [] } = node.k3s
  const isOwn = (path: string, text = files[path]?.text ?? '') =>
    networkFlags.some(
      (key) =>
        flags[key]?.from === path &&
        (text === planned?.k3s.files[path]?.text || argumentIn(text, key) !== flags[key].value),
    )
  return { ...node, k3s: { ...node.k3s, unloadedFiles: unloadedFiles.filter((path) => !isOwn(path)) } }
}

/** For a restart of K3s, which applies its manifests again, and all else that has changed since its last start. */
export function manifestsKept(planned: Facts, now: Facts): Finding[] {
  // A node that did not answer has the facts of the plan, which say nothing of it now.
  const isRead = (family: 'k3s' | 'network', target = '') =>
    now.nodes[target]?.[family] !== planned.nodes[target]?.[family]
  const runsK3s = (target = '') => now.nodes[target] !== undefined && isActive(now.nodes[target].unit)
  const nodes = Object.values(now.nodes).map((node) => [node.name, withoutOwnEdits(node, planned.nodes[node.name])])
  // Unless the owner's own file had disabled ServiceLB, the run or its rollback brings it back on purpose.
  const pending = nothingPending(now, ['cluster-cidr', 'service-cidr']).filter(({ accept, target = '' }) => {
    const from = planned.nodes[target]?.k3s.flags['disable+']?.from
    return !accept?.includes('flag-applied:disable') || (from !== undefined && !isOwnDropIn(from))
  })
  const ofNodes = [
    ...pending,
    ...unitsLoaded({ ...now, nodes: Object.fromEntries(nodes) }, 'harms'),
    // A K3s that is down has nothing to lose by a restart.
    ...sameNodeAddresses(now, 'harms').filter(({ target }) => isRead('network', target) && runsK3s(target)),
  ]
  return [
    ...editsSinceKept(planned, now),
    ...copiesAgree(now),
    ...ofNodes.filter(({ target }) => isRead('k3s', target)),
  ]
}

/** For a move that has restarted the pods of these nodes. Unless it has worked, a pod may be pending because of it. */
export function podsSurviveRestart(now: Facts, nodes: readonly string[], hasWorked: boolean): Finding[] {
  const pods = now.kube.pods.filter(
    ({ node, phase }) => (hasWorked || phase === 'Running') && nodes.includes(node ?? ''),
  )
  return podsStartAgain({ ...now, kube: { ...now.kube, pods } }).filter(isBlocking)
}

/** For a move that has restarted pods, and has worked. Its rollback suspends only the CronJobs that the run has suspended. */
export function restartsHarmNothing(planned: Facts, now: Facts): Finding[] {
  const known = new Set(planned.kube.cronJobs.filter(({ suspended }) => !suspended).map(namespacedName))
  const cronJobs = now.kube.cronJobs.filter((one) => known.has(namespacedName(one)))
  const skipped = jobsSkipped({ ...now, kube: { ...now.kube, cronJobs } })
  return [
    ...budgetsAllow(now),
    ...policiesPause(now),
    ...volumesSafe(now),
    ...ciliumRangeUnused(now),
    ...skipped,
  ].filter(isBlocking)
}

/** Only the journal of the run that has switched ServiceLB off can switch it on again. */
function serviceLbComesBack({ nodes, kube }: Facts, undone: readonly RunChange[]): Finding[] {
  const [file] = Object.values(nodes)
    .flatMap(({ k3s }) => k3s.flags['disable+']?.from ?? [])
    .filter((from) => isOwnDropIn(from) && !flagsSetBy(undone).some(({ path }) => path === from))
  const names = kube.services.filter(({ type }) => type === 'LoadBalancer').map(namespacedName)
  if (file === undefined || names.length === 0) return []
  return [
    about('servicelb-back', 'LoadBalancer Services keep an address').harms(
      namesOf('address-ends', names),
      `another machine's run has switched ServiceLB off. Without Cilium, these Services have no working address until you delete ${file} on the servers, and restart K3s there: ${firstFew(names)}`,
      'roll back from the machine that has that run',
    ),
  ]
}

/** A take-over does not know in which order the first machine has moved the addresses, and so leaves MetalLB as it is. */
function metalLbComesBack({ facts }: KnownRun, { balancers }: Facts, undone: readonly RunChange[]): Finding[] {
  const { metalLb, services = [] } = balancers ?? {}
  const isUndone = undone.some(({ operation }) => operation === metalLbOff.name)
  if (facts.moveStart === undefined || !metalLb || isUndone) return []
  const off = [metalLb.speaker, metalLb.controller ?? [], metalLb.advertisements].flat().filter(({ isOff }) => isOff)
  const names = services.filter((one) => one.class === metalLb.class && one.addresses.length > 0).map(namespacedName)
  if (off.length === 0 || names.length === 0) return []
  return [
    about('metallb-back', 'MetalLB serves its Services again').harms(
      namesOf('address-ends', names),
      `another machine's run has switched off MetalLB's ${firstFew(off.map(({ name }) => name))}. Without Cilium, these Services have no working address: ${firstFew(names)}`,
      `roll back from the machine that has that run. Or switch these objects on yourself: their annotation ${formerAnnotation} has the former replicas or node selector`,
    ),
  ]
}

/**
 * For the undo of the stage `services`, on nodes whose K3s the rollback can't restart. Such a node never keeps a failed stage from
 * being undone. While no step has failed, nothing is urgent enough to cut a healthy node off from its Services.
 */
function joinedKeepServices(run: KnownRun, now: Facts): Finding[] {
  return newNodes(run, now)
    .filter((name) => !addedAgents(run.inventory).includes(name))
    .map((name) => {
      const detail = `after the rollback: ${withoutKubeProxyText(name)}`
      const fix = `if ${name} is an agent node, first add it under "nodes" in the inventory. The rollback then restarts K3s there in time`
      return run.isAtRest && now.kube.nodes.some((node) => node.name === name && node.ready)
        ? nodesOfRun.harms(namesOf('node-left-behind', [name]), detail, fix)
        : nodesOfRun.warns(detail, fix)
    })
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
  // An undo that keeps the pods on Cilium gives the nodes that have joined their values too.
  const keepsCilium =
    !removes &&
    !endsCommit(undone) &&
    !flags.some(({ key }) => key === 'flannel-backend') &&
    !undone.some(({ operation }) => operation === ciliumUninstalled.name)
  const startsKubeProxy = flags.some(({ key }) => key === 'disable-kube-proxy')
  const ofJoined = !keepsCilium ? noNewNodes(run, now) : startsKubeProxy ? joinedKeepServices(run, now) : []
  return [
    ...flagsComeBack(run.facts, now, flags, keys),
    ...(flags.length > 0 ? manifestsKept(run.facts, now) : []),
    ...(removes ? [...serviceLbComesBack(now, undone), ...metalLbComesBack(run, now, undone)] : []),
    ...(meetsKubeRouter ? iptablesFitsRollback(now) : []),
    ...(now.kube.reachable ? [...releaseComesBack(run, now, undone), ...noMissingNodes(run, now), ...ofJoined] : []),
  ]
}
