/** Makes the record that each server keeps for the checks of a rollback from another machine. Pure. */

import { unlessThrown } from '../../base/errors.ts'
import { nodesClosingFlannelPort } from '../../cluster/firewall/checks.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { kubeRouterEnforces } from '../../cluster/policies/checks.ts'
import { ordinaryValues } from '../../cluster/values/ordinary.ts'
import { valuesText } from '../../cluster/values/values.ts'
import type { Plan } from '../../engine/model.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import type { PlanningContext } from '../../model/steps/declare.ts'
import { valueSets } from '../../moves/stages/value-sets.ts'
import { plannedChanges, releasesIn } from '../drift/changes.ts'
import { flagValues, type MoveRelease, type MoveStart, mergedRelease, moveStartSchema } from '../drift/move-start.ts'
import { isReleaseOfMove, versionOfChartFile } from '../drift/release.ts'
import type { Origin } from './origin.ts'

function releaseOf(context: PlanningContext): MoveRelease {
  const { install, version, chart } = context.inventory.cilium
  // A take-over of the move ends with the ordinary values. One of the rollback finds those of the last stage.
  const sets = [...valueSets(context).map(({ values }) => values), ordinaryValues(context)]
  return {
    install,
    versions: [...new Set([versionOfChartFile(chart) ?? version, version])],
    valueSets: [...new Set(sets.map(valuesText))],
  }
}

/** Each server's record has it, and it judges every node's rules. */
const closingIn = new WeakMap<Facts, string[]>()

function ofRules(facts: Facts): Pick<MoveStart, 'unenforced' | 'closingFlannelPort'> {
  // Rules that can't be parsed are a finding of the checks.
  const closingFlannelPort = closingIn.getOrInsertComputed(
    facts,
    () => unlessThrown(() => nodesClosingFlannelPort(facts)) ?? [],
  )
  return {
    ...(!Object.values(facts.nodes).some(kubeRouterEnforces) && {
      unenforced: facts.kube.policies.map(namespacedName),
    }),
    ...(closingFlannelPort.length > 0 && { closingFlannelPort }),
  }
}

const beforeMove = (facts: Facts, { k3s }: NodeFacts): MoveStart => ({
  policies: facts.installation?.policies ?? [],
  // The facts of a take-over have the rules as the move and the owner have left them.
  ...(facts.moveStart === undefined && ofRules(facts)),
  flags: flagValues(k3s.flags),
})

/** What this run writes on a server. A take-over keeps what the server had, so that the owner's changes do not become the move's. */
export function moveStartToKeep(context: PlanningContext, server: NodeFacts): MoveStart {
  const { facts } = context
  const start = facts.moveStart?.[server.name] ?? beforeMove(facts, server)
  const { declared, error } = facts.installation ?? {}
  if (facts.moveStart === undefined || (!declared && !error)) return { ...start, release: releaseOf(context) }
  // With other nodes, or with a later release of migrate, a take-over installs slightly different values.
  const release = start.release && isReleaseOfMove(start.release, context) && [start.release, releaseOf(context)]
  return release ? { ...start, release: mergedRelease(release) as MoveRelease } : start
}

/** This machine's run of the move. */
export interface EarlierRun {
  facts: Facts
  plan: Plan
}

/** For a server that keeps no record: an earlier release began the move, or the server has joined since. */
export function likelyMoveStart(server: string, { flags }: Origin, earlier: EarlierRun | undefined): MoveStart {
  const inherited = earlier?.facts.moveStart?.[server]
  if (inherited) return inherited
  const node = earlier?.facts.nodes[server]
  // No move in place begins without kube-proxy.
  const unknown = { policies: [], flags: { ...flagValues(flags), 'disable-kube-proxy': 'false' } }
  // A run whose facts show Cilium was itself a take-over.
  if (!earlier || !node || earlier.facts.installation?.declared) return unknown
  const releases = releasesIn(plannedChanges(earlier.plan.steps))
  const install = releases.find((one) => one.install)?.install
  const versions = [...new Set(releases.flatMap(({ version }) => version ?? []))]
  const sets = [...new Set(releases.flatMap(({ values }) => values ?? []))]
  const start = {
    ...beforeMove(earlier.facts, node),
    ...(install && versions.length > 0 && { release: { install, versions, valueSets: sets } }),
  }
  return moveStartSchema.safeParse(start).data ?? unknown
}
