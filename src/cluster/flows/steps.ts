import type { StepTable } from '../steps/declare.ts'
import { preflightGate } from '../steps/step.ts'
import { flowsKept } from './checks.ts'

export const flowSteps = {
  /** Only with a baseline that has flows. */
  'flows-kept': (context) => {
    const { flows } = context.facts
    return {
      ...preflightGate({
        title: "The cluster's own traffic would work on Cilium",
        why: 'Our probes try only what we thought of. The baseline shows what your pods really do.',
        reads: ['kube'],
        check: (facts) => (flows === undefined ? [] : flowsKept({ ...context, facts }, flows)),
      }),
      when: () => flows !== undefined,
    }
  },
} satisfies StepTable
