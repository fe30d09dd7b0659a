/** The pods and policies that the gate's probe uses. */
import type { Lab } from '../../src/lab/lab.ts'
import { kubectl } from '../../test/lab/support/default-k3s/ways.ts'
import { newPodEveryMs } from '../in-place/observe.ts'
import { addWorkload, fewestPods, fewestPolicies } from '../in-place/workload.ts'
import type { Result } from './result.ts'

/** kube-router writes all policies again on each node for each new pod. Two cores can't do that beside three servers. */
export const addProbedPods = (lab: Lab): Promise<void> =>
  addWorkload(lab, fewestPods, lab.nodes.length > 2 ? fewestPolicies : undefined)

/** How much the cluster carries, for the gate's result. */
export async function countWorkload(lab: Lab): Promise<NonNullable<Result['workload']>> {
  const count = async (kind: string) => (await kubectl(lab, `get ${kind} -A -o name`)).trim().split('\n').length
  return { pods: await count('pods'), policies: await count('networkpolicies'), newPodEveryMs: newPodEveryMs(lab) }
}
