/** What a change of Cilium's values does to the ipBlocks of policies, and the stage that gives a moved cluster `policyCIDRMatchMode`. Pure. */
import { parseYaml } from '../../base/yaml-text.ts'
import { standingOf } from '../../cluster/cilium/standing.ts'
import { compareAll } from '../../cluster/policies/differences.ts'
import { blocksOf } from '../../cluster/policies/ends.ts'
import { ciliumOn, runningSettings } from '../../cluster/policies/enforcers.ts'
import { inFlannelRanges } from '../../cluster/policies/node-addresses.ts'
import { howToMatch } from '../../cluster/policies/running.ts'
import { hasMove, isNative, valuesAtEnd, valuesAtStart } from '../../cluster/values/ends.ts'
import type { Values } from '../../cluster/values/paths.ts'
import { choosesMatchMode, matchMode, matchModesIn, matchModesOf } from '../../cluster/values/range-matching.ts'
import { edited } from '../../cluster/values/routing-values.ts'
import type { Rule } from '../../model/rules/rule.ts'
import type { PlanningContext } from '../../model/steps/declare.ts'
import { about, firstFew } from '../../model/steps/finding.ts'
import { valuesOnceReachable } from './nodes-reachable.ts'
import type { Stage } from './stage.ts'

/** Seen once, for 26 s, and the cause is not known. */
const outage = {
  what: "new connections to pods whose policy has an ipBlock, while their node's agent restarts",
  expectedMs: 30_000,
}

/** null: Cilium has the value, its owner has chosen another, or a tool of the owner applies its values. */
export function rangesStage(context: PlanningContext): Stage | null {
  const { inventory, facts } = context
  const { chart } = facts.kube.cilium
  if (chart === null || standingOf(facts).cilium?.manager || choosesMatchMode(inventory.cilium)) return null
  if (howToMatch(facts).value === undefined) return null
  // In after-update, that step comes first.
  const former = valuesOnceReachable(context)
  const presetText = edited(former, { [matchMode]: matchModesOf(runningSettings(facts).version) })
  const [before, values] = [parseYaml(former) ?? {}, parseYaml(presetText)]
  const title = 'An ipBlock matches pods and nodes'
  return { id: 'ranges', title, before, values, presetText, isTested: true, outage }
}

const lanOnly = {
  name: 'lan',
  namespace: 'shop',
  spec: {
    podSelector: { matchLabels: {}, matchExpressions: [] },
    policyTypes: ['Ingress'],
    ingress: [
      {
        from: [{ podSelector: null, namespaceSelector: null, ipBlock: { cidr: '10.42.0.0/16', except: [] } }],
        ports: [],
      },
    ],
    egress: [],
  },
}

export const rangesKeepMeaning: Rule = {
  checks: [about('ranges-keep-meaning', 'ipBlocks allow the same connections with the new values')],
  accepts: {
    'policy-opens:NAMESPACE/NAME': "that NetworkPolicy's `ipBlock` allows more with the new values",
    'policy-closes:NAMESPACE/NAME': "that NetworkPolicy's `ipBlock` allows less with the new values",
  },
  about: ['applies-your-values'],
  step: 'policies-same',
  reads: ['kube', 'installation', 'unit', 'k3s', 'host', 'network'],
  onlyAtStart: true,
  when: (run) => !run.isIncident && run.facts.kube.policies.flatMap(blocksOf).length > 0,
  find(now, run, here) {
    const [start, end] = [valuesAtStart(run), valuesAtEnd(run)]
    const settings = hasMove(run) ? run.inventory.cilium : runningSettings(now)
    // Whoever writes the mode wants what it opens or closes.
    const modes = matchModesIn(choosesMatchMode(run.inventory.cilium) ? start : end)
    if (`${modes}` === `${matchModesIn(start)}` && isNative(start) === isNative(end)) return []
    const facts = inFlannelRanges(now)
    const withValues = (values: Values, mode: string[]) =>
      ciliumOn(facts, {
        ...settings,
        values: { ...start, extraConfig: {}, [matchMode]: mode, routingMode: isNative(values) ? 'native' : 'tunnel' },
      })
    const { differences } = compareAll(facts, withValues(end, modes), withValues(start, matchModesIn(start)))
    const address = isNative(end) ? 'InternalIP' : 'pod gateway'
    return differences.map(({ policy, effect, reason, connections }) => {
      const [why, fix] =
        reason === 'sender'
          ? [
              `with the new routing mode, a node calls the pods of other nodes from its ${address}`,
              `${effect === 'closes' ? 'add an ipBlock for' : 'except'} each node's ${address} in that rule`,
            ]
          : [
              `with ${matchMode}, its ipBlock matches pods and nodes`,
              'if the rule means only machines outside the cluster, except the pod range and the nodes',
            ]
      return here.harms(
        [`policy-${effect}:${policy}`],
        `${policy}: ${why}. That ${effect} these connections: ${firstFew(connections)}`,
        fix,
      )
    })
  },
  reason:
    'With a tunnel, a node calls the pods of other nodes from its pod gateway, and without one from its InternalIP. So an `ipBlock` may gain or lose the nodes when the routing changes. When `after-update` sets `policyCIDRMatchMode`, a policy without corrections begins to allow the pods and nodes in its ranges.',
  remedy: "Let the rule's ranges have both addresses of each node, or neither.",
  restsOn: { source: 'Cilium v1.20.6, pkg/node/manager/manager.go' },
  examples: [{ in: 'routing', fires: { 'kube.policies+': lanOnly }, remedy: 'undo' }],
}
