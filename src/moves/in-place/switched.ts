import { FailedError, MigrateError, messageOf } from '../../base/errors.ts'
import { nodesSparedNow } from '../../cluster/values/node-addresses.ts'
import { linesOf } from '../../engine/gate-step.ts'
import { isBlocking, type Operation, type TaskContext } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { waitFor } from '../../model/steps/wait-for.ts'
import { mustAnswer, type World } from '../../model/steps/world.ts'
import { checkReads, checkTraffic, dropsOnBrokenPaths } from '../../traffic/check.ts'
import { watchingDrops } from '../../traffic/probes/drops.ts'
import { adoptAll } from './adopted.ts'
import { handoverOf, withChangedHandover } from './facts.ts'
import { holdMs } from './pace.ts'
import { switchToCilium, switchToFlannel } from './switch-together.ts'
import { tryWayBack } from './way-back-tried.ts'

/** The nodes that are not on Cilium, or would not stay there. */
export const notSwitched = (facts: Facts): string[] =>
  Object.keys(facts.nodes).filter((name) => {
    const handover = handoverOf(facts, name)
    return handover?.network !== 'cilium' || handover.decision !== 'cilium'
  })

/** If a path is broken, all are tried again while the agents tell what they drop. */
async function pathsKept(world: World, before: Facts, task: TaskContext): Promise<void> {
  task.say('all nodes are on Cilium; testing the traffic before the switch is confirmed')
  const attempt = async () => {
    const { now } = await world.compare(checkReads(), before)
    mustAnswer(now.kube)
    return { now, broken: checkTraffic(world.inventory, before, now, { waits: false }).filter(isBlocking) }
  }
  if ((await attempt()).broken.length === 0) return
  // The nodes may be switching back, and need their CPU.
  task.signal.throwIfAborted()
  const [{ now, broken }, drops] = await watchingDrops(world.nodes, attempt)
  if (broken.length === 0) return
  const lines = [
    'the check of the traffic on Cilium failed:',
    ...linesOf(broken),
    ...dropsOnBrokenPaths(before, now, drops),
  ]
  throw new FailedError(lines.join('\n'))
}

async function switchOrGoBack(world: World, task: TaskContext): Promise<void> {
  const before = await world.look(checkReads())
  const fault = nodesSparedNow(before, world.inventory.cilium.version).find(isBlocking)
  if (fault) throw new FailedError(`${fault.detail}. No node was switched`, { next: fault.fix ?? '' })
  await tryWayBack(world, task)
  await waitFor(world, task, 'every node to be ready for the switch', async () => {
    const waiting = await Promise.all(world.nodes.names.map((node) => adoptAll(world, node, 'get-ready', task)))
    return waiting.find((one) => one !== null) ?? null
  })
  // Here, so that the nodes' pace is usually measured after it.
  await task.checkRules?.()
  try {
    await switchToCilium(world, task, (own) => pathsKept(world, before, own))
  } catch (error) {
    if (!(error instanceof MigrateError) || task.signal.aborted) throw error
    task.say(`switching back to flannel: ${error.message.split(/:?\n/)[0]}`)
    const outcome = await switchToFlannel(world, task, error.context.host).then(
      () => 'All nodes are back on flannel',
      messageOf,
    )
    throw new FailedError(`The switch to Cilium was not confirmed. ${outcome}.\n${error.message}`, error.context, error)
  }
}

/** Cilium carries the pods of all nodes. flannel and kube-router go on running. */
export const switched: Operation<Facts, World, undefined, Record<never, never>> = {
  name: 'handover.switched',
  reads: ['handover'],
  diff: (facts) => (notSwitched(facts).length === 0 ? null : {}),
  predict: (facts) =>
    Object.keys(facts.nodes).reduce(
      (sofar, name) => withChangedHandover(sofar, name, { network: 'cilium', decision: 'cilium' }),
      facts,
    ),
  fingerprint: () => 'cilium',
  render: () => ({
    summary: 'on all nodes at one moment: hand the open TCP connections to Cilium, and put the pods on Cilium',
    notes: [
      "then detach the pods from flannel's bridge, and add rules so that kube-router and flannel no longer accept the pods' packets",
      "then test connections between pods, the paths into the cluster and UDP, and confirm the switch: write network: cilium to migrate's ConfigMap",
      `without migrate's confirmation, each node switches back to flannel by itself after ${holdMs.least / 1000} s; with a slow node, after up to ${holdMs.most / 1000} s`,
    ],
  }),
  apply: (world, _target, _change, task) => switchOrGoBack(world, task),
  async verify(world) {
    const left = notSwitched(await world.look(['handover']))
    if (left.length > 0) throw new FailedError(`these nodes are not on Cilium: ${left.join(', ')}`)
  },
  undo: {
    how: 'switch all nodes back to flannel at one moment. Until its next boot, a node keeps nf_conntrack_tcp_be_liberal=1',
    run: (world, _target, _change, task) => switchToFlannel(world, task),
  },
}
