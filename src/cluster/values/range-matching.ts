/** `policyCIDRMatchMode`, with which an ipBlock matches pods and nodes, as it does under kube-router. Pure. */
import semver from 'semver'
import type { CiliumSettings, Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { PlanningContext } from '../../model/steps/declare.ts'
import { matchesPodsByCidr } from '../cilium/release-table.ts'
import { installedValues } from '../cilium/standing.ts'
import { serversOf } from '../k3s/flag-checks.ts'
import { wordsAt } from './devices.ts'
import type { Values } from './paths.ts'
import { valueAt } from './value-checks.ts'
import { writtenValues } from './written.ts'

export const matchMode = 'policyCIDRMatchMode'
const asFlag = 'extraConfig.policy-cidr-match-mode'

/** All that this release supports. */
export const matchModesOf = (version: string): string[] => (matchesPodsByCidr(version) ? ['pods', 'nodes'] : ['nodes'])

export const matchModesIn = (values: Values): string[] => [...wordsAt(values, matchMode), ...wordsAt(values, asFlag)]

/** An empty list is a choice. The chart's own file has the key without a value. */
export const choosesMatchMode = (cilium: Pick<CiliumSettings, 'wanted' | 'values'>): boolean =>
  [matchMode, asFlag].some((path) => valueAt(writtenValues(cilium), path) != null)

/** Agents take the flag from the servers. */
export const k3sEnforcesPolicies = (facts: Facts): boolean =>
  serversOf(facts).some(({ k3s }) => k3s.flags['disable-network-policy']?.value.toLowerCase() !== 'true')

/**
 * The inventory from which a move takes its values. The agents have the mode from their first start, also if it is the owner's.
 * @param context with the facts of the plan, because the run switches K3s' policies off
 */
export function withMatchMode({ inventory, facts, begun }: PlanningContext): Inventory {
  // A run ends as its plan says, and those plans have corrections instead.
  if (begun && semver.satisfies(begun.toolVersion, '<0.34.0')) return inventory
  const { cilium } = inventory
  const ours = k3sEnforcesPolicies(facts) ? matchModesOf(cilium.version) : installedValues(facts)[matchMode]
  const mode = choosesMatchMode(cilium) ? writtenValues(cilium)[matchMode] : ours
  if (mode == null) return inventory
  return { ...inventory, cilium: { ...cilium, values: { ...cilium.values, [matchMode]: mode as string[] } } }
}
