/** Nodes that join, or are replaced, during a move in place. Their pods are on flannel, and Cilium takes them for strangers. Pure. */

import { isMigrated } from '../../cluster/cilium/standing.ts'
import { hasRunFlannel } from '../../cluster/flannel/network.ts'
import { runsFlannel } from '../../cluster/k3s/facts.ts'
import type { Finding } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about } from '../../model/steps/finding.ts'

/*
 * A taint keeps pods off such a node (joiner-taint.ts), but comes a moment after it. Read, not tried, for one from its first
 * second: a MutatingAdmissionPolicy is off by default before Kubernetes 1.36. A policy on bindings makes the scheduler choose
 * the same node again. Cilium's operator taints only a node that gets an agent.
 */

const check = about('nodes-in-move', 'every node takes part in the move')
/** A run that has stopped with these words is planned again. */
export const lacksKeeper = "it lacks migrate's service cni-migrate-handover"
const bringAlong = 'migrate resume --until trial'

/**
 * One that joins when flannel is off needs nothing: it is not Ready until Cilium runs there.
 * @param haveKeepers whether every node was given one. Once Cilium carries the pods, the facts show that
 */
export function newcomers(facts: Facts, { nodes }: Pick<Inventory, 'nodes'>, haveKeepers = false): Finding[] {
  const listed = Object.values(facts.nodes)
  // flannel's annotation stays on a node that has moved.
  const hasFlannel = (node: Facts['kube']['nodes'][number]) =>
    !isMigrated(facts) ||
    (hasRunFlannel(node) &&
      listed.some(({ handover }) => handover) &&
      !facts.kube.cilium.agents.some((agent) => agent.node === node.name))
  const joined = facts.kube.nodes
    .filter(({ name }) => !nodes.some((one) => one.name === name))
    .map((node) => {
      const here = check.on(node.name)
      return hasFlannel(node)
        ? here.blocks(
            `${node.name} (${node.internalIp}) has joined with flannel. While the other nodes are on Cilium, their policies refuse this node's pods`,
            `add it under "nodes" in the inventory, then: ${bringAlong}`,
          )
        : here.unsure(
            `${node.name} is not in the inventory, and was not checked`,
            'add the node under "nodes" in the inventory',
          )
    })
  const isSwitched = listed.some(({ handover }) => handover?.network === 'cilium')
  const without = listed
    .filter((node) => (isSwitched || haveKeepers) && !node.handover && runsFlannel(node))
    .map(({ name }) =>
      check
        .on(name)
        .blocks(
          `${name} is new or was replaced: ${lacksKeeper}${isSwitched ? ', and policies refuse its pods' : ''}`,
          bringAlong,
        ),
    )
  return [...joined, ...without]
}
