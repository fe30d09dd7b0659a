/** Which nodes have no pod network once the others are on flannel. To have lost SSH is no reason. Pure. */

import { runsFlannel } from '../../cluster/k3s/facts.ts'
import { notUndone } from '../../engine/state.ts'
import { hasOurCordon } from './cordon.ts'
import { switchedTo } from './observed.ts'
import type { Round } from './round.ts'

/** A node whose K3s has flannel follows the switch by itself. */
function lacksFlannel({ lastSeen, servers, state }: Round, name: string): boolean {
  const node = lastSeen.get(name)
  if (node !== undefined) return !runsFlannel(node)
  const taskOf = (stepId: string) => state.steps.get(stepId)?.tasks.get(name) ?? { intents: [] }
  const [off, back] = servers.includes(name)
    ? ['commit-flags', 'commit-servers-back']
    : ['commit-agents', 'commit-agents-back']
  const wasSwitchedOff = taskOf(off).intents.length > 0 && state.steps.get(off)?.status !== 'undone'
  return wasSwitchedOff && ['commit', back].every((stepId) => notUndone(taskOf(stepId)).length > 0)
}

export function withoutPodNetwork(round: Round): string[] {
  // Nothing shows that a silent node has been repaired.
  const staysCordoned = (name: string) => round.kube?.nodes.some((node) => node.name === name && hasOurCordon(node))
  const silent = [...round.silent.keys()].filter((name) => staysCordoned(name) || lacksFlannel(round, name))
  const behind = round.nodes.filter(
    (node) => round.behind.has(node.name) && !(runsFlannel(node) && switchedTo(round, node) === 'flannel'),
  )
  return [...silent, ...behind.map(({ name }) => name)]
}
