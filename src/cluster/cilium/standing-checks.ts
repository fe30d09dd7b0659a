/** Where the cluster stands, in words and as findings. Pure. */

import type { Manager } from '../../access/kube/managed-by.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { isRepair } from '../../model/rules/effects.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { about, firstFew } from '../../model/steps/finding.ts'
import { stageAnnotation } from './labels.ts'
import { type ClusterState, isMovingInPlace, type Standing, standingFamilies, standingOf } from './standing.ts'

export function managerText({ kind, namespace, name }: Manager): string {
  if (kind === 'Application') return `Argo CD's Application ${name}`
  if (kind === 'Helm') return `the Helm release ${namespace}/${name}`
  return kind === 'Addon' ? `K3s' manifest ${name}` : `Flux's ${kind} ${namespace}/${name}`
}

const stateTexts: Record<ClusterState, string> = {
  flannel: 'on flannel',
  prepared: 'before the switch to Cilium: the pods use flannel',
  trial: 'in the trial: the pods use Cilium, and flannel stays ready as a fallback',
  commit: 'in the commit: the pods use Cilium, and flannel is being removed',
  restarting: 'in the middle of a move that restarts pods',
  cilium: 'on Cilium',
  'stray-keepers': 'on Cilium, with leftovers of a second move on its nodes',
  both: "on flannel according to K3s' flags, with Cilium installed beside it",
  neither: "on neither K3s' flannel nor Cilium",
  unknown: "in a state that migrate can't determine",
}

/** Goes on from "the cluster is". */
export function standingText({ state, cilium, dissenters }: Standing): string {
  const { version, manager } = (state === 'cilium' && cilium) || {}
  const which = `${version ? ` ${version}` : ''}${manager ? `, managed by ${managerText(manager)}` : ''}`
  const others = [...Map.groupBy(dissenters, ({ says }) => says)].map(
    ([says, same]) =>
      `. ${same.length > 1 ? 'Each of ' : ''}${firstFew(same.map(({ node }) => node))} reports that ${says}`,
  )
  return stateTexts[state] + which + others.join('')
}

const endTheMove =
  "first finish that move with migrate resume, or undo it with migrate rollback. Resume and rollback both work without the run's folder"

const commandsThatFit: Record<ClusterState, string> = {
  flannel: 'move the cluster to Cilium first: migrate plan',
  prepared: endTheMove,
  trial: endTheMove,
  commit: endTheMove,
  restarting:
    "first finish that move with migrate resume, or undo it with migrate rollback. If the run's folder is lost: migrate plan --runbook k3s-flannel-to-cilium",
  cilium: "to change only Cilium's values: migrate plan --runbook your-cilium",
  'stray-keepers': 'to remove the leftovers and stay on Cilium: migrate rollback',
  both: 'to remove Cilium: migrate plan --runbook cilium-to-flannel. To keep Cilium, switch flannel off on every server',
  neither: 'if a run has stopped half-way, finish it with migrate resume, or undo it with migrate rollback',
  unknown: 'make sure that the API answers, and that all servers have the same flannel-backend',
}

const noMove = about('no-move-in-place', 'no other move is in progress')

function noMoveInPlace(facts: Facts): Finding[] {
  const standing = standingOf(facts)
  if (!isMovingInPlace(standing.state) && standing.state !== 'stray-keepers') return []
  return [noMove.blocks(`the cluster is ${standingText(standing)}`, commandsThatFit[standing.state])]
}

const fitsState = about('cluster-state', 'the runbook fits the state of the cluster')

export function startsHere(facts: Facts, runbook: string, states: readonly ClusterState[]): Finding {
  const standing = standingOf(facts)
  const found = `the cluster is ${standingText(standing)}`
  if (states.includes(standing.state)) return fitsState.fine(found)
  const level = standing.state === 'unknown' ? fitsState.unknown : fitsState.blocks
  return (
    noMoveInPlace(facts)[0] ??
    level(`${found}. The runbook ${runbook} can't start from that state`, commandsThatFit[standing.state])
  )
}

export const noOtherMove: Rule = {
  checks: [noMove],
  about: ['restarts-agents', 'purges-frozen-rules', 'removes-leftovers'],
  step: 'inventory-complete',
  reads: ['unit', ...standingFamilies],
  when: ({ effects }) => !effects.has('switches-pods'),
  onlyAtStart: true,
  final: true,
  // cilium-to-flannel takes up where the rollback of a finished move has failed.
  find: (now, { effects, isIncident }) =>
    effects.has('removes-leftovers') && !isIncident && standingOf(now).state === 'commit' ? [] : noMoveInPlace(now),
  reason: 'Other runbooks know nothing of what a move in place keeps on the nodes.',
  remedy: 'Finish that move with `migrate resume`, or undo it with `migrate rollback`.',
  restsOn: { own: 'the keeper, which holds each node on one network' },
  examples: [
    { in: 'any-state', fires: { 'installed.podAnnotations': { [stageAnnotation]: 'trial' } }, remedy: 'undo' },
  ],
}

export const nodesAgree: Rule = {
  checks: [about('nodes-agree', "every node is on the cluster's network")],
  about: ['switches-pods', 'applies-your-values', 'removes-rules'],
  step: 'inventory-complete',
  reads: ['unit', ...standingFamilies],
  when: (run) => !isRepair(run) && !run.effects.has('purges-frozen-rules'),
  onlyAtStart: true,
  find(now, _run, check) {
    const { state, dissenters } = standingOf(now)
    if (state !== 'flannel' && state !== 'cilium') return []
    return dissenters.map(({ node, says }) =>
      check
        .on(node)
        .blocks(
          `the servers' flags say that the cluster is ${stateTexts[state]}, but ${node} reports that ${says}`,
          `if the flags are right, restart K3s on ${node}, and recreate its pods`,
        ),
    )
  },
  reason: "A node asks for the servers' flags only when its K3s starts. So it can be on another network than they say.",
  remedy: 'Restart K3s on that node, and recreate its pods.',
  restsOn: { source: 'K3s v1.37.4, pkg/agent/config/config.go' },
  examples: [{ fires: { 'a1.k3s.cni': { confDir: '/etc/cni/net.d', binDir: '/opt/cni/bin' } }, remedy: 'undo' }],
}
