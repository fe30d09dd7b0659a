import { bind } from '../../engine/model.ts'
import type { StepTable } from '../steps/declare.ts'
import { minutes, onEveryNode, preflightGate } from '../steps/step.ts'
import { flowsKept } from './checks.ts'
import { flowsHold, watchesFlows } from './held.ts'
import { recordingEnded } from './recorder.ts'
import { unwatched, watched } from './watcher.ts'

export const flowSteps = {
  /** Only with facts that have flows. */
  'flows-kept': (context) => {
    const { flows } = context.facts
    return {
      ...preflightGate({
        title: "The cluster's own traffic would work on Cilium",
        why: 'Our probes try only what we thought of. The nodes know what your pods really do.',
        reads: ['kube'],
        check: (facts) => (flows === undefined ? [] : flowsKept({ ...context, facts }, flows)),
      }),
      when: () => flows !== undefined,
    }
  },

  'flows-recorded': (context) => ({
    ...onEveryNode,
    title: 'End the recording of flows',
    why: 'Beside Cilium, conntrack sees only a part of the packets. The plan has what was recorded.',
    operation: bind(recordingEnded, () => undefined),
    undoWhileDown: 'goes-on',
    risk: 'none',
    timeoutMs: minutes(2),
    when: () => context.facts.flows !== undefined,
  }),

  'flows-watched': (context) => ({
    ...onEveryNode,
    title: 'Note which flows Cilium answers, and which it drops',
    why: 'The trial is judged by them, also while this machine is off.',
    operation: bind(watched(context.facts), () => undefined),
    undoWhileDown: 'waits',
    risk: "some % of a core on each node, also in Cilium's agent",
    timeoutMs: minutes(2),
    when: () => watchesFlows(context),
  }),

  'flows-hold': (context) => ({
    kind: 'gate',
    title: 'No flow that worked on flannel is dropped',
    why: 'Until the commit, flannel can carry it again within seconds.',
    reads: ['kube', 'traffic'],
    check: (now) => flowsHold(context, now),
    timeoutMs: minutes(1),
    isLimitFixed: true,
    when: () => watchesFlows(context),
  }),

  'flows-unwatched': (context) => ({
    ...onEveryNode,
    title: 'Stop noting flows',
    why: 'The move leaves nothing on the nodes. The report has the last result.',
    operation: bind(unwatched, () => undefined),
    risk: 'none',
    timeoutMs: minutes(2),
    when: () => watchesFlows(context),
  }),
} satisfies StepTable
