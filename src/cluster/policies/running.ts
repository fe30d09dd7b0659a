/** What the Cilium that runs drops, although an ipBlock allows it, and what ends that. Pure. */
import type { Finding } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, firstFew, namesOf, withAccepted } from '../../model/steps/finding.ts'
import { matchesPodsByCidr, series } from '../cilium/release-table.ts'
import { namespacedName } from '../pods/namespaced-name.ts'
import { choosesMatchMode, matchMode, matchModesIn, matchModesOf } from '../values/range-matching.ts'
import type { PolicyDifference } from './compare.ts'
import { decidersOf } from './compare.ts'
import { compareAll } from './differences.ts'
import { blocksOf } from './ends.ts'
import { ciliumOf, ciliumOn, type Enforcer, kubeRouter, runningSettings } from './enforcers.ts'
import { evaluatorOf, type Flow } from './verdict.ts'

/** The Cilium that runs, with all the modes of its own release, or of the newest. */
export function withAllModes(facts: Facts, release: 'its-own' | 'newest'): Enforcer {
  const settings = runningSettings(facts)
  const version = release === 'newest' ? series[0].newest : settings.version
  return ciliumOn(facts, { ...settings, version, values: { ...settings.values, [matchMode]: matchModesOf(version) } })
}

/** What the Cilium that runs needs so that an ipBlock matches pods and nodes. Each is absent if it has that. */
export function howToMatch(facts: Facts): { upgrade?: string; value?: string } {
  const { version, values } = runningSettings(facts)
  const modes = matchModesOf(version)
  return {
    ...(!matchesPodsByCidr(version) && { upgrade: `upgrade Cilium to ${series[0].newest}` }),
    ...(!modes.every((one) => matchModesIn(values).includes(one)) && { value: `${matchMode}: [${modes.join(', ')}]` }),
  }
}

/** For policies whose ipBlocks the Cilium that runs does not match. */
export function remedyFor(facts: Facts, policies: readonly string[]): string {
  const { upgrade, value } = howToMatch(facts)
  const edit = 'apply the edits that migrate policies -o FOLDER writes'
  if (upgrade === undefined && value === undefined) return edit
  const accepted = `accept ${firstFew(namesOf('policy-opens', policies))}`
  const byTool = `If Flux, Argo CD or helm manages Cilium, add ${upgrade ? `${matchMode}: [pods, nodes]` : value} to its values instead, and restart the agents`
  const run = `run migrate run --runbook after-update, and ${accepted}. ${byTool}`
  return upgrade ? `${edit}. Or ${upgrade}, ${run}` : run
}

export const isUnmatched = ({ reason }: PolicyDifference): boolean =>
  ['inRange', 'toNodes', 'fromNodes'].includes(reason)

/** Finds the policies whose ipBlock allows a connection that the Cilium that runs drops. */
export function droppedRangeFinder(facts: Facts): (flow: Flow) => string[] {
  if (facts.kube.cilium.config === null) return () => []
  const cilium = ciliumOf(facts)
  const { matches, seenAs } = kubeRouter
  const judges = {
    today: evaluatorOf(facts.kube, { ...cilium, matches, seenAs }),
    later: evaluatorOf(facts.kube, cilium),
  }
  return (flow) =>
    judges.today.verdict(flow).allowed && judges.later.verdict(flow).allowed === false
      ? [...decidersOf(judges, flow)].map(namespacedName)
      : []
}

const check = about('values-kept', 'Cilium has the values that this cluster needs')

/** For `verify`. Only a policy that meant more in the record makes the cluster worse than before. */
export function rangesMatched({ cilium, accept }: Inventory, before: Facts, now: Facts): Finding[] {
  if (now.kube.cilium.config === null || choosesMatchMode(cilium)) return []
  if (Object.keys(howToMatch(now)).length === 0 || now.kube.policies.flatMap(blocksOf).length === 0) return []
  const lostIn = (facts: Facts, today: Enforcer) =>
    compareAll(facts, ciliumOf(now), today).differences.filter((one) => one.effect === 'closes' && isUnmatched(one))
  const lost = lostIn(now, withAllModes(now, 'newest'))
  const names = [...new Set(lost.map(({ policy }) => policy))]
  if (names.length === 0) return []
  const connections = firstFew(lost.flatMap((one) => one.connections))
  const what = `Cilium lacks ${matchMode}: [pods, nodes], so it drops what the ipBlocks of ${firstFew(names)} allow: ${connections}`
  const { matches } = before.kube.cilium.config === null ? kubeRouter : ciliumOf(before)
  const recorded = new Set(before.kube.policies.map(namespacedName))
  const worse = lostIn(now, { ...ciliumOf(now), matches }).flatMap(({ policy }) => (recorded.has(policy) ? policy : []))
  const fix = remedyFor(now, names)
  return [
    worse.length > 0
      ? withAccepted(check.harms(namesOf('policy-closes', [...new Set(worse)]), what, fix), accept)
      : check.warns(what, fix),
  ]
}
