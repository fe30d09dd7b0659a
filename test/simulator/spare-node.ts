import { reconcile, start } from './cluster/evolve.ts'
import { makeNode, pod } from './cluster/make.ts'
import { podKey } from './cluster/state.ts'
import type { Simulation } from './simulation.ts'

/** a2 is taken out of the cluster. @returns what brings it back, as a new machine with its pods */
export function remove({ state }: Simulation): () => void {
  const pods = [pod('shop', 'web-a2', 'a2', { app: 'web' }), pod('shop', 'db-1', 'a2', { app: 'db' })]
  delete state.nodes.a2
  for (const part of [state.cilium.agents, state.cilium.enforcing, state.cilium.ranges]) delete part.a2
  for (const one of state.pods) if (one.node === 'a2') delete state.cilium.endpoints[podKey(one)]
  state.pods = state.pods.filter(({ node }) => node !== 'a2')
  for (const node of Object.values(state.nodes)) node.kubeRouter.dirty = true
  reconcile(state)
  return () => {
    state.nodes.a2 = { ...makeNode('a2', 2, 'agent', 'nowhere'), joinedMs: state.nowMs }
    state.pods.push(...pods)
    start(state, state.nodes.a2)
    reconcile(state)
  }
}
