/** Which nodes have no pod network once the others are on flannel. To have lost SSH is no reason. Pure. */

import { runsFlannel } from '../../cluster/k3s/facts.ts'
import { isInForceOn } from '../../engine/state.ts'
import { hasOurCordon } from './cordon.ts'
import { isIn, isRestart, type Placed } from './goal.ts'
import { switchedTo } from './observed.ts'
import type { Round } from './round.ts'

/** A node whose K3s has flannel follows the switch by itself. */
function lacksFlannel({ goal, lastSeen, servers, state }: Round, name: string): boolean {
  const node = lastSeen.get(name)
  if (node !== undefined) return !runsFlannel(node)
  const hasActed = ({ stepId }: Placed) =>
    state.steps.get(stepId)?.status !== 'undone' && state.steps.get(stepId)?.tasks.get(name)?.intents.length
  const open = goal.steps.filter((step) => isInForceOn(state, step.stepId, name))
  // An agent has no flags of its own.
  const off = goal.all.filter(isIn(servers.includes(name) ? 'flags' : 'restarts')).filter((step) => !isRestart(step))
  return off.some(hasActed) && open.some(isIn('commit')) && open.some(isIn('restarts'))
}

export function withoutPodNetwork(round: Round): string[] {
  // Nothing shows that a silent node has been repaired.
  const staysCordoned = (name: string) => round.kube?.nodes.some((node) => node.name === name && hasOurCordon(node))
  const silent = [...round.silent.keys()].filter((name) => staysCordoned(name) || lacksFlannel(round, name))
  const behind = round.nodes.filter(
    (node) => round.behind.has(node.name) && !(runsFlannel(node) && switchedTo(round, node) === 'flannel'),
  )
  return [...silent, ...round.givenUp, ...behind.map(({ name }) => name)]
}
