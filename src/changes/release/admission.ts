import { FailedError } from '../../base/errors.ts'
import { readableCommand } from '../../base/quote.ts'
import { agentProblem, linksProblem } from '../../cluster/cilium/health.ts'
import {
  admittedLabel,
  hasLabels,
  type Labels,
  labelRemoval,
  labelsOf,
  withLabels,
} from '../../cluster/cilium/labels.ts'
import { type Operation, toDo } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { tryToWrite } from '../../model/steps/briefly.ts'
import { together } from '../../model/steps/shared-reads.ts'
import { waitFor } from '../../model/steps/wait-for.ts'
import { readKube, type World } from '../../model/steps/world.ts'
import { unmarkNode } from './uninstalled.ts'
import { mapsToSettle, waitForAgents } from './wait-for-agents.ts'

const node = { apiVersion: 'v1', kind: 'Node' }
const label = Object.entries(admittedLabel).map(([key, value]) => `${key}=${value}`)

/**
 * Allows Cilium on a node, while its DaemonSet is limited to nodes with this label. Where Cilium is already installed,
 * waits until the node's agent is ready and its tunnel is up.
 */
export const ciliumAdmitted: Operation<Facts, World, undefined, Record<never, never>> = {
  name: 'cilium.admitted',
  reads: ['kube'],
  diff: (facts, target) => (hasLabels(labelsOf(facts, target), admittedLabel) ? null : {}),
  predict: (facts, target) => withLabels(facts, target, admittedLabel),
  fingerprint: () => label,
  render: () => ({ summary: `set the label ${label} on the node` }),
  async apply({ kube }, target) {
    await kube.patch(node, target, undefined, { metadata: { labels: admittedLabel } })
  },
  async verify(world, target, _change, task) {
    const kube = await readKube(together(world, task))
    if (!hasLabels(labelsOf({ kube }, target), admittedLabel))
      throw new FailedError(`${target} does not have the label ${label}`, { host: target })
    const values = kube.cilium.chart?.values
    if (values === undefined) return
    // Only this node's agent: others may be kept stopped until later.
    const problem = (facts: Facts) => agentProblem(facts, target, values)
    await waitForAgents(world, task, `Cilium on ${target}`, ['kube'], problem, mapsToSettle(world, [target]))
    await waitFor(world, task, `Cilium's tunnel on ${target}`, async () =>
      linksProblem(await world.look(['network'], [target]), world.inventory.cilium.tunnelPort, [target]),
    )
  },
  undo: {
    how: "remove the label, which also removes the node's Cilium agent",
    async run(world, target, _change, task) {
      await world.kube.patch(node, target, undefined, { metadata: { labels: labelRemoval(admittedLabel) } })
      await waitFor(world, task, `Cilium's agent on ${target} to stop`, async () => {
        const { cilium } = await readKube(together(world, task))
        const hasAgent = cilium.daemonSet !== null && cilium.agents.some((agent) => agent.node === target)
        return hasAgent ? 'the agent still runs' : null
      })
      // The operator taints a node while its agent ends. The uninstall removes that, but waits for nodes that are down.
      const tainted = task.down === undefined ? null : await world.kube.get(node, target)
      if (tainted !== null) await unmarkNode(world.kube, tainted)
    },
  },
}

/** Removes labels that `migrate` has set on a node. Labels with another value stay. */
export const nodeLabelsAbsent: Operation<Facts, World, Labels, { labels: Labels }> = {
  name: 'node.labels-absent',
  reads: ['kube'],
  diff(facts, target, unwanted) {
    const present = labelsOf(facts, target)
    const labels = Object.fromEntries(Object.entries(unwanted).filter(([key, value]) => present[key] === value))
    return Object.keys(labels).length === 0 ? null : { labels }
  },
  predict: (facts, target, { labels }) => withLabels(facts, target, labelRemoval(labels)),
  fingerprint: ({ labels }) => ({ ...labels }),
  render: ({ labels }) => ({ summary: `remove the node's labels ${Object.keys(labels).join(', ')}` }),
  async apply(world, target, { labels }, task) {
    const patch = { metadata: { labels: labelRemoval(labels) } }
    const [missed] = await tryToWrite(world, [target], () => world.kube.patch(node, target, undefined, patch))
    if (missed === undefined) return
    const removals = Object.keys(labels).map((key) => `${key}-`)
    await task.note(
      `${toDo}labels of ${target}`,
      `${target} still has labels of migrate that nothing reads any more (${missed.why}). Remove them: ${readableCommand(['kubectl', 'label', 'node', target, ...removals])}`,
    )
  },
  // A label that stays does no harm.
  verify: async () => {},
  undo: {
    how: 'set the labels again',
    async run({ kube }, target, { labels }) {
      await kube.patch(node, target, undefined, { metadata: { labels } })
    },
  },
}
