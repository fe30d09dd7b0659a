/** Whether a rollback knows the cluster that it is about to change, and what its restarts would harm. Pure. */

import { iptablesFitsRollback } from '../../cluster/cilium/old-iptables.ts'
import { hasRunFlannel } from '../../cluster/flannel/network.ts'
import { flagsSetBy } from '../../cluster/k3s/flags-set.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { type Effect, type Finding, isBlocking } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { Rule, Situation } from '../../model/rules/rule.ts'
import { about, type Check, firstFew, namesOf } from '../../model/steps/finding.ts'
import { jobsSkipped } from '../../moves/preflight/gitops.ts'
import { ciliumRangeUnused } from '../../moves/preflight/old-range.ts'
import { budgetsAllow, podsStartAgain } from '../../moves/preflight/pod-checks.ts'
import { policiesPause } from '../../moves/preflight/policies-paused.ts'
import { volumesSafe } from '../../moves/preflight/volume-checks.ts'
import { addedAgents, joinedNodes, withoutKubeProxyText } from '../../moves/stages/joined.ts'
import { nodesWhosePodsRestart } from './changes.ts'

/** Those of a rollback to which anything that an owner has changed may matter. */
const beyondSwitchBack: readonly Effect[] = [
  'restores-flags',
  'restores-values',
  'uninstalls-cilium',
  'undoes-commit',
  'deletes-pools',
]

export const apiRead: Check = about('rollback-checked', 'the rollback still fits the cluster')

export const rollbackSeesCluster: Rule = {
  checks: [apiRead],
  accepts: { 'not-read:cluster': 'the rollback of a finished run goes on although the API does not answer' },
  about: beyondSwitchBack,
  reads: ['unit'],
  find({ kube, nodes }, { inventory, isFinished }, here) {
    if (kube.reachable) return []
    const unread = `somebody may have changed Cilium, and migrate could not read the API: ${kube.error}`
    const repairs = inventory.nodes
      .filter(({ role }) => role === 'server')
      .flatMap(({ name }) => {
        const unit = nodes[name]?.unit
        if (unit === undefined) return `bring back ${name}`
        return unit.mainPid === 0
          ? `on ${name}: systemctl start --no-block ${unit.name}, and if it fails: journalctl -u ${unit.name}`
          : []
      })
    const fix = repairs.join('; ') || 'bring the API back first: docs/recovery.md#the-api-is-down'
    // A run that has not ended may be why: then its rollback brings the API back.
    return isFinished ? here.harms(['not-read:cluster'], unread, fix) : here.unsure(unread)
  },
  reason: 'Most rules of a rollback need the API. After a finished run, the cluster may have changed for weeks.',
  remedy: 'Bring the API back.',
  restsOn: { own: 'the other rules of a rollback' },
  examples: [{ in: 'rollback', fires: { 'kube.reachable': false }, remedy: 'undo' }],
}

/** For a rollback that changes the pods' network. A node that joined with flannel, and has no agent, needs nothing. */
function leftOnCilium({ kube: { nodes, cilium } }: Facts, joined: readonly string[], here: Check): Finding[] {
  const left = joined.filter(
    (name) =>
      !nodes.some((node) => node.name === name && hasRunFlannel(node)) ||
      cilium.agents.some(({ node }) => node === name),
  )
  return left
    .slice(0, 1)
    .map((first) =>
      here.harms(
        namesOf('node-left-behind', left),
        `${firstFew(left)} joined the cluster after this run began. The rollback can only cordon such a node. Its pods reach no other node until you delete the node, and let it join again`,
        `take each such node out of the cluster first: run kubectl drain ${first} --ignore-daemonsets, remove K3s from it (docs/after-the-move.md#stop-or-remove-a-node), then run kubectl delete node ${first}`,
      ),
    )
}

/** While no step has failed, nothing is urgent enough to cut a healthy node off from its Services. */
const leftWithoutKubeProxy = ({ kube }: Facts, joined: readonly string[], run: Situation, here: Check): Finding[] =>
  joined
    .filter((name) => !addedAgents(run.inventory).includes(name))
    .map((name) => {
      const detail = `after the rollback: ${withoutKubeProxyText(name)}`
      const fix = `if ${name} is an agent node, first add it under "nodes" in the inventory. The rollback then restarts K3s there in time`
      return run.isAtRest && kube.nodes.some((node) => node.name === name && node.ready)
        ? here.harms(namesOf('node-left-behind', [name]), detail, fix)
        : here.warns(detail, fix)
    })

export const everyNodeComesBack: Rule = {
  checks: [about('nodes-of-run', 'the run knows every node')],
  accepts: {
    'node-left-behind:NODE':
      "a rollback leaves that node on Cilium, or without kube-proxy. The name also answers [the rollback's question](../rollback.md#questions) about a working node that it can't reach over SSH, or whose K3s it must not restart",
  },
  about: beyondSwitchBack,
  reads: ['kube'],
  find(now, run, here) {
    const strangers = joinedNodes(run.inventory, now.kube)
    const joined = strangers.filter((name) => !Object.hasOwn(run.facts.nodes, name))
    const keys = flagsSetBy(run.undone).map(({ key }) => key)
    const leavesCilium =
      run.effects.has('uninstalls-cilium') ||
      keys.includes('flannel-backend') ||
      (run.effects.has('undoes-commit') && run.effects.has('switches-back'))
    return [
      ...strangers
        .filter((name) => !joined.includes(name))
        .map((name) =>
          here.harms(
            namesOf('node-left-behind', [name]),
            `${name} is missing from the inventory, but it is part of this run and still a node of the cluster. The rollback cannot restore a node that the inventory does not list`,
            `put ${name} back into the inventory. If ${name} is gone for good, delete it from the cluster instead: kubectl delete node ${name}`,
          ),
        ),
      // An undo that keeps the pods on Cilium gives the nodes that have joined their values too.
      ...(leavesCilium ? leftOnCilium(now, joined, here) : []),
      ...(!leavesCilium && keys.includes('disable-kube-proxy') ? leftWithoutKubeProxy(now, joined, run, here) : []),
    ]
  },
  reason: 'A rollback needs SSH and the original files to restore a node. It has neither of a node that joined later.',
  remedy: 'Drain and delete such a node first, and let it join again afterwards.',
  restsOn: { own: 'src/rollback/rounds' },
  examples: [{ in: 'rollback', fires: { 'kube.nodes+': { name: 'a9', annotations: () => ({}) } }, remedy: 'undo' }],
}

export const kubeRouterSparesCilium: Rule = {
  checks: [about('iptables-in-rollback', "kube-router can return without damaging Cilium's rules")],
  about: ['restores-flags'],
  reads: ['netfilter', 'k3s', 'unit', 'kube'],
  // In the order flannel-first, Cilium is gone before kube-router starts.
  when: ({ undone, allEffects }) =>
    allEffects.has('runs-beside-flannel') &&
    flagsSetBy(undone).some(({ key, value }) => key === 'disable-network-policy' && value === 'true'),
  find: iptablesFitsRollback,
  reason:
    "kube-router starts again while Cilium still runs. With [an old iptables](../old-iptables.md), it turns off the host's firewall.",
  remedy: 'Give K3s a newer iptables first.',
  restsOn: { seen: 'docs/old-iptables.md' },
  examples: [{ in: 'rollback', fires: { 'a1.netfilter.programs.next.version': '1.8.7' }, remedy: 'undo' }],
}

export const podsSurviveWayBack: Rule = {
  checks: [about('pods-way-back', 'the restarts of a rollback harm no pod')],
  accepts: { 'pod-ends:NAMESPACE/NAME': 'a pod with `restartPolicy: Never` fails when the pods restart' },
  about: ['restarts-pods-back'],
  reads: ['kube', 'obstacles', 'host', 'k3s', 'unit', 'network'],
  find(now, { facts, undone, isAtRest }) {
    const nodes = nodesWhosePodsRestart(undone)
    // After a failure, a pod may be pending because of the move, and no budget or volume is safe.
    const pods = now.kube.pods.filter(
      ({ node, phase }) => (isAtRest || phase === 'Running') && nodes.includes(node ?? ''),
    )
    // It suspends only the CronJobs that the run has suspended.
    const known = new Set(facts.kube.cronJobs.filter(({ suspended }) => !suspended).map(namespacedName))
    const cronJobs = now.kube.cronJobs.filter((one) => known.has(namespacedName(one)))
    const others = () => [
      ...budgetsAllow(now),
      ...policiesPause(now),
      ...volumesSafe(now),
      ...ciliumRangeUnused(now),
      ...jobsSkipped({ ...now, kube: { ...now.kube, cronJobs } }),
    ]
    return [...podsStartAgain({ ...now, kube: { ...now.kube, pods } }), ...(isAtRest ? others() : [])].filter(
      isBlocking,
    )
  },
  reason:
    'The rollback of a move that restarted pods restarts them again, and pauses the NetworkPolicies and CronJobs as the move did. It has the same findings and names as the move. After a failed step, it stops only for pods that would not start again.',
  remedy: 'Do what the finding says.',
  restsOn: { own: 'the step pods-way-back' },
  examples: [
    { in: 'rollback-of-restarts', fires: { 'kube.pods+': { name: 'once', restartPolicy: 'Never' } }, remedy: 'undo' },
  ],
}
