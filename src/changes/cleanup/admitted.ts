/**
 * A rollback starts kube-router, then moves the pods back node by node. Pods that are still on Cilium connect to the others with an
 * address of their node. No policy allows that, so kube-router would refuse them until the last one is back.
 */
import type { TaskContext } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { onRollback } from '../../model/steps/on-rollback.ts'
import type { World } from '../../model/steps/world.ts'
import { admitChainRules, admittingInput } from './admit-chain.ts'
import { changeRules, purge } from './purge.ts'

/*
 * A packet from one network to the other gets a node's address as its source, so no selector matches its pod. Source:
 * Cilium 1.19 pkg/datapath/iptables/iptables.go; measured for flannel's FLANNEL-POSTRTG.
 */

/** A node's flannel.1 has the first address of its pod range. None while the API is down: the rollback must go on without it. */
const tunnelAddresses = ({ kube }: Facts): string[] => kube.nodes.flatMap(({ podCidr }) => podCidr?.split('/')[0] ?? [])

async function admitNobody(world: World, target: string, task: TaskContext): Promise<void> {
  await purge(world, target, { finders: () => [admitChainRules], ownsSet: () => false }, task)
}

export const ciliumPodsAdmittedOnRollback = onRollback({
  name: 'policies.mixed-way-back',
  how: 'until all pods are back on flannel, allow connections from other nodes and from their pods on Cilium, whatever the policies say',
  async run(world, target, _note, task) {
    await admitNobody(world, target, task)
    const facts = await world.look(['kube'], [target])
    // A mark counts for both backends.
    const ruleset = facts.nodes[target]?.netfilter.defaultBackend === 'legacy' ? 'ip-legacy' : 'ip-nft'
    await changeRules(world.nodes.get(target), 'iptables-add', ruleset, admittingInput(tunnelAddresses(facts)))
  },
})

export const nobodyAdmittedOnRollback = onRollback({
  name: 'policies.way-back',
  how: 'remove the rules that let other nodes connect',
  run: (world, target, _note, task) => admitNobody(world, target, task),
})
