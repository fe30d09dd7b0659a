/** The corrections that a moved cluster still has, and which of them can go. Pure. */
import { isDeepStrictEqual } from 'node:util'
import type { KubeFacts } from '../../../access/kube/facts.ts'
import type { Finding } from '../../../engine/model.ts'
import type { Inventory } from '../../../inventory/schema.ts'
import type { Facts } from '../../../model/facts/facts.ts'
import { about, orFine } from '../../../model/steps/finding.ts'
import { standingOf } from '../../cilium/standing.ts'
import { namespacedName } from '../../pods/namespaced-name.ts'
import { choosesMatchMode, matchMode } from '../../values/range-matching.ts'
import { comparePolicies } from '../compare.ts'
import { ciliumOf, type Enforcer } from '../enforcers.ts'
import { ciliumNetworkPolicy, networkPolicy } from '../manifests.ts'
import { howToMatch, withAllModes } from '../running.ts'
import { isTwoWay, withoutPods, withStandIns } from '../waiting.ts'

/** The Cilium that runs, and the addresses by which it sees each node. */
export const judgedBy = ['kube', 'installation', 'unit', 'k3s', 'host', 'network'] as const

export interface Left {
  apiVersion: string
  kind: string
  namespace: string
  name: string
}

export const correctionsLeft = ({ policies, cilium }: KubeFacts): Left[] => [
  ...policies.flatMap(({ namespace, name, isCorrection }) =>
    isCorrection ? { ...networkPolicy, namespace, name } : [],
  ),
  ...(cilium.corrections ?? []).map(({ namespace, name }) => ({ ...ciliumNetworkPolicy, namespace, name })),
]

export function withoutLeft(facts: Facts, gone: readonly Left[] = correctionsLeft(facts.kube)): Facts {
  const keys = new Set(gone.map((one) => `${one.kind} ${namespacedName(one)}`))
  const { corrections = [], ...cilium } = facts.kube.cilium
  const policies = facts.kube.policies.filter((one) => !keys.has(`${networkPolicy.kind} ${namespacedName(one)}`))
  const kept = corrections.filter((one) => !keys.has(`${ciliumNetworkPolicy.kind} ${namespacedName(one)}`))
  return {
    ...facts,
    kube: { ...facts.kube, policies, cilium: { ...cilium, ...(kept.length > 0 && { corrections: kept }) } },
  }
}

/** Those of the namespaces in which no connection depends on one. An owner may have edited them, so their contents decide. */
function needlessUnder(facts: Facts, cilium: Enforcer): Left[] {
  const all = correctionsLeft(facts.kube)
  if (all.length === 0) return []
  const { forNodes: _, ...plain } = cilium
  // A CronJob between two runs depends on its corrections too, and so does a second pod of a workload that has one now.
  const { policies } = facts.kube
  const withIdle = withStandIns(facts, [...new Set([...withoutPods(facts, policies), ...policies.filter(isTwoWay)])])
  const { differences, incomplete } = comparePolicies(withIdle, { ...plain, skipsCorrections: true }, cilium)
  const needing = new Set([...incomplete, ...differences.map(({ policy }) => policy.split('/')[0])])
  return all.filter(({ namespace }) => !needing.has(namespace))
}

const check = about('corrections-current', 'no correction of an earlier release is left')

const listed = (some: readonly Left[]): string =>
  some.map((one) => `${one.kind === networkPolicy.kind ? '' : `${one.kind} `}${namespacedName(one)}`).join(', ')

const named = (some: readonly Left[], fix: string): Finding[] =>
  some.length === 0
    ? []
    : [
        check.warns(
          `these corrections of an earlier release go on allowing what you close in their policies: ${listed(some)}`,
          fix,
        ),
      ]

const afterUpdate = 'migrate run --runbook after-update'

/** `goes`: the runbook after-update removes it. */
function sorted(facts: Facts, { cilium }: Inventory): { goes: Left[]; findings: Finding[] } {
  const free = needlessUnder(facts, withAllModes(facts, 'its-own'))
  const needed = correctionsLeft(withoutLeft(facts, free).kube)
  const { upgrade, value } = howToMatch(facts)
  const manager = standingOf(facts).cilium?.manager
  const isChosen = choosesMatchMode(cilium)
  const goes = (manager || isChosen) && value ? needlessNow(facts) : free
  const waiting = free.filter((one) => !goes.some((other) => isDeepStrictEqual(one, other)))
  const edit = 'apply the edits that migrate policies -o FOLDER writes'
  const getValue = manager
    ? `add ${value} to the values that your tool gives Cilium, and restart the agents`
    : `remove ${matchMode} from your values`
  const findings = [
    ...named(waiting, `${getValue}. Then run: ${afterUpdate}`),
    ...named(
      needed,
      `connections depend on them. To keep these, ${upgrade ? `${upgrade}, or ` : ''}${edit}, and then run: ${afterUpdate}. Otherwise delete the corrections`,
    ),
  ]
  return { goes, findings }
}

/** Names those that the runbook after-update must leave, with what lets them go. */
export const correctionsCanGo = (facts: Facts, inventory: Inventory): Finding[] =>
  orFine(sorted(facts, inventory).findings, check, 'the run removes them all')

/** Names each one, with what lets it go. */
export function correctionsGone(facts: Facts, inventory: Inventory): Finding[] {
  const all = correctionsLeft(facts.kube)
  if (all.length === 0 || facts.kube.cilium.config === null) return named(all, 'kube-router needs none, so delete them')
  const { goes, findings } = sorted(facts, inventory)
  return [...named(goes, `once the move has finished, remove them: ${afterUpdate}`), ...findings]
}

export const needlessNow = (facts: Facts): Left[] => needlessUnder(facts, ciliumOf(facts))
