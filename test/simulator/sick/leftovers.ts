/** What a rollback has left: the cluster against the one before the move. */
import { reconcile } from '../cluster/evolve.ts'
import { type ClusterState, podKey } from '../cluster/state.ts'
import { nextEvent } from '../cluster/step.ts'
import { deleteNode, endPod } from '../cluster/workloads.ts'
import { copyOf } from '../copy.ts'
import { differences, type EndState, endStateOf } from '../end-state.ts'
import type { Simulation } from '../simulation.ts'

/** The cluster that never moved, after it has lost the same nodes and has replaced the same pods. */
function unmoved(origin: ClusterState, now: ClusterState): ClusterState {
  const state = copyOf(origin)
  for (const name of Object.keys(state.nodes)) if (!(name in now.nodes)) deleteNode(state, name)
  delete state.unscheduled
  const [before, after] = [state.pods.map(podKey), now.pods.map(podKey)]
  for (const pod of state.pods) if (!after.includes(podKey(pod))) endPod(state, pod)
  for (const { deleted: _, ...pod } of now.pods)
    if (!before.includes(podKey(pod))) state.pods.push({ ...pod, status: { ip: null, ready: false }, ready: false })
  reconcile(state)
  while (nextEvent(state) !== null);
  return state
}

/** A route to the range of a deleted node leads nowhere, and flannel replaces it when another node gets that range. */
function comparable(state: ClusterState, goneRanges: readonly string[]): EndState {
  const isOfGone = (route: string) => goneRanges.some((range) => route.startsWith(range))
  const sections = Object.entries(endStateOf(state)).map(([name, lines]) => [
    name,
    name.endsWith(' routes') ? lines.filter((route) => !isOfGone(route)) : lines,
  ])
  const marks = Object.values(state.nodes).flatMap(({ name, annotations = {}, taints = [] }) =>
    [...Object.keys(annotations), ...taints.map(({ key }) => key)].map((key) => `${name} ${key}`),
  )
  return { ...Object.fromEntries(sections), marks, unscheduled: (state.unscheduled ?? []).map(podKey) }
}

export function leftovers({ origin, state }: Simulation): string[] {
  const gone = Object.values(origin.nodes).filter(({ name }) => !(name in state.nodes))
  const ranges = gone.map(({ index }) => `10.42.${index}.`)
  return differences(comparable(unmoved(origin, state), ranges), comparable(state, ranges))
}
