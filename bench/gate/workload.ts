/** The pods and policies that the gate's probe uses. */
import type { Lab } from '../../src/lab/lab.ts'
import { addWorkload, fewestPods, fewestPolicies } from '../in-place/workload.ts'

/** kube-router writes all policies again on each node for each new pod. Two cores can't do that beside three servers. */
export const addProbedPods = (lab: Lab): Promise<void> =>
  addWorkload(lab, fewestPods, lab.nodes.length > 2 ? fewestPolicies : undefined)
