import { bind } from '../../engine/model.ts'
import { type StepTable, withTraits } from '../../model/steps/declare.ts'
import { minutes, onEveryNode } from '../../model/steps/step.ts'
import { recordingEnded } from '../../traffic/flows/recorder.ts'
import { unwatched, watched } from '../../traffic/flows/watcher.ts'
import { trafficGate } from '../../traffic/waiting.ts'
import { watchesFlows } from './held.ts'

export const flowSteps = {
  'flows-recorded': (context) => ({
    ...onEveryNode,
    title: 'Stop recording the flows on flannel',
    why: 'Once Cilium runs, conntrack sees only some of the packets. The plan keeps the flows that were recorded so far.',
    operation: bind(recordingEnded, () => undefined),
    undoWhileDown: 'goes-on',
    risk: 'none',
    timeoutMs: minutes(2),
    when: () => context.facts.flows !== undefined,
  }),

  'flows-watched': withTraits({ undoneIn: 'leftovers' }, (context) => ({
    ...onEveryNode,
    title: 'Record which flows work on Cilium, and which it drops',
    why: "migrate verify and the check before the commit (flannel's removal) use this record. The nodes keep recording while your machine is off.",
    operation: bind(watched(context.facts), () => undefined),
    undoWhileDown: 'waits',
    risk: "the recording uses a few percent of a CPU core on each node, partly in Cilium's agent",
    timeoutMs: minutes(2),
    when: () => watchesFlows(context),
  })),

  'flows-hold': (context) => ({ ...trafficGate(context.inventory, []), when: () => watchesFlows(context) }),

  'flows-unwatched': withTraits({ undoneIn: 'marks', undoNeeds: 'api' }, (context) => ({
    ...onEveryNode,
    title: 'Stop recording flows',
    why: 'The move leaves nothing on the nodes. migrate report still shows the last result.',
    operation: bind(unwatched, () => undefined),
    risk: 'none',
    timeoutMs: minutes(2),
    when: () => watchesFlows(context),
  })),
} satisfies StepTable
