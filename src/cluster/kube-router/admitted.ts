/**
 * A rollback starts kube-router, then moves the pods back node by node. Pods that are still on Cilium connect to the others with an
 * address of their node. No policy allows that, so kube-router would refuse them until the last one is back
 * (docs/facts/cilium.md#traffic-between-both-networks).
 */
import { bind, type TaskContext } from '../../engine/model.ts'
import type { Facts } from '../facts/facts.ts'
import { flannelRuns } from '../flannel/flags.ts'
import { admitChainRules, admittingInput } from '../netfilter/admit-chain.ts'
import { changeRules, purge } from '../netfilter/purge.ts'
import { onRollback } from '../steps/on-rollback.ts'
import { all, type Change, minutes } from '../steps/step.ts'
import type { World } from '../steps/world.ts'

/** A node's flannel.1 has the first address of its pod range. None while the API is down: the rollback must go on without it. */
const tunnelAddresses = ({ kube }: Facts): string[] => kube.nodes.flatMap(({ podCidr }) => podCidr?.split('/')[0] ?? [])

async function admitNobody(world: World, target: string, task: TaskContext): Promise<void> {
  await purge(world, target, { finders: () => [admitChainRules], ownsSet: () => false }, task)
}

const step = {
  kind: 'change',
  targets: all,
  order: 'parallel',
  risk: 'none: nothing happens now',
  timeoutMs: minutes(2),
  when: flannelRuns,
} as const

/** Its step comes where the run stops enforcing policies. A rollback from an earlier step opens nothing. */
export const admitPodsOnRollback: Change = {
  ...step,
  id: 'mixed-way-back',
  title: 'On rollback: keep pods open to those that are still on Cilium',
  why: 'kube-router cannot see which of them connects, and would refuse all until they have moved back.',
  operation: bind(
    onRollback({
      name: 'policies.mixed-way-back',
      reads: [],
      note: () => null,
      how: 'until all pods are back, let other nodes and their pods on Cilium connect, whatever the policies say',
      async run(world, target, _note, task) {
        await admitNobody(world, target, task)
        const facts = await world.look(['kube'], [target])
        // A mark counts for both backends.
        const ruleset = facts.nodes[target]?.netfilter.defaultBackend === 'legacy' ? 'ip-legacy' : 'ip-nft'
        await changeRules(world.nodes.get(target), 'iptables-add', ruleset, admittingInput(tunnelAddresses(facts)))
      },
    }),
    () => undefined,
  ),
}

/** Its step comes right before the one that moves the pods back, so a rollback does this right after. */
export const admitNobodyOnRollback: Change = {
  ...step,
  id: 'policies-way-back',
  title: 'On rollback: enforce every policy again',
  why: 'All pods are on one network then.',
  operation: bind(
    onRollback({
      name: 'policies.way-back',
      reads: [],
      note: () => null,
      how: 'remove the rules that let other nodes connect',
      run: (world, target, _note, task) => admitNobody(world, target, task),
    }),
    () => undefined,
  ),
}
