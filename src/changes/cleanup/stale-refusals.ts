/**
 * kube-router can write back a rule with which kube-proxy refused a Service that had no pods yet. The node then refuses the Service
 * until kube-proxy writes its rules again, which can take an hour.
 */

import { rulesetNames } from '../../cluster/netfilter/facts.ts'
import type { RuleFinder } from '../../cluster/netfilter/removal.ts'
import { commentOf, parse, type Ruleset, tableOf } from '../../cluster/netfilter/ruleset.ts'
import type { Operation, TaskContext } from '../../engine/model.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { onRollback } from '../../model/steps/on-rollback.ts'
import { waitFor } from '../../model/steps/wait-for.ts'
import type { World } from '../../model/steps/world.ts'
import type { Owner } from './owners.ts'
import { purge } from './purge.ts'

const serviceChains = ['KUBE-SERVICES', 'KUBE-EXTERNAL-SERVICES', 'KUBE-NODEPORTS']

/** kube-proxy's rules about single Services in one table, by `namespace/name:port`. */
const rulesOfServices = (ruleset: Ruleset, table: string, ending: string) =>
  tableOf(ruleset, table)
    .rules.filter(({ chain }) => serviceChains.includes(chain))
    .flatMap((rule) => {
      const comment = commentOf(rule) ?? ''
      return comment.endsWith(ending) ? [{ rule, service: comment.slice(0, -ending.length) }] : []
    })

/** Refusals of Services that kube-proxy sends to pods in the same rule set. */
function refusalsIn(ruleset: Ruleset) {
  const served = new Set(rulesOfServices(ruleset, 'nat', ' cluster IP').map(({ service }) => service))
  return rulesOfServices(ruleset, 'filter', ' has no endpoints').filter(({ service }) => served.has(service))
}

export const staleRefusals: RuleFinder = (ruleset) => [
  { table: 'filter', chains: [], rules: refusalsIn(ruleset).map(({ rule }) => rule) },
]

/** Services that a node refuses although they have pods, as `namespace/name:port`. */
export function refusedServices({ name, netfilter }: NodeFacts): string[] {
  const texts = rulesetNames.flatMap((one) => netfilter.rulesets[one] ?? [])
  return [...new Set(texts.flatMap((text) => refusalsIn(parse(text, name)).map(({ service }) => service)))].sort()
}

const owner: Owner = { finders: () => [staleRefusals], ownsSet: () => false }

/** Deletes them until there are none: kube-router may be writing just now. */
const deleteRefusals = (world: World, target: string, task: TaskContext): Promise<void> =>
  waitFor(world, task, `${target} to serve every Service`, async () =>
    (await purge(world, target, owner, task)) ? 'kube-router had restored stale REJECT rules for Services' : null,
  )

export const refusalsGone: Operation<Facts, World, undefined, object> = {
  name: 'refusals.gone',
  reads: [],
  diff: () => ({}),
  predict: (facts) => facts,
  fingerprint: () => null,
  render: () => ({ summary: 'delete rules that refuse a Service although it has pods, if there are any' }),
  apply: (world, target, _change, task) => deleteRefusals(world, target, task),
  verify: async () => {},
  undo: { notNeeded: 'the deleted rules were stale' },
}

export const refusalsGoneOnRollback = onRollback({
  name: 'services.way-back',
  how: 'delete rules that refuse a Service although it has pods',
  run: (world, target, _note, task) => deleteRefusals(world, target, task),
})
