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
        why: 'Probes try only chosen pairs of pods. The recorded flows show which connections your pods really make.',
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
    title: 'Record which flows work on Cilium, and which it drops',
    why: 'verify and the commit use this record. The nodes keep recording while this machine is off.',
    operation: bind(watched(context.facts), () => undefined),
    undoWhileDown: 'waits',
    risk: "it uses a few percent of a core on each node, partly in Cilium's agent",
    timeoutMs: minutes(2),
    when: () => watchesFlows(context),
  }),

  'flows-hold': (context) => ({
    kind: 'gate',
    title: 'No flow that worked on flannel is dropped',
    why: 'Until the commit, you can repair a dropped flow within seconds by switching back to flannel.',
    reads: ['kube', 'traffic'],
    check: (now) => flowsHold(context, now),
    timeoutMs: minutes(1),
    isLimitFixed: true,
    when: () => watchesFlows(context),
  }),

  'flows-unwatched': (context) => ({
    ...onEveryNode,
    title: 'Stop recording flows',
    why: 'The move leaves nothing on the nodes. The report has the last result.',
    operation: bind(unwatched, () => undefined),
    risk: 'none',
    timeoutMs: minutes(2),
    when: () => watchesFlows(context),
  }),
} satisfies StepTable
