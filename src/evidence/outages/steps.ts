/** Who reaches whom before and after a run, and how long it was interrupted. */

import { type Change, minutes, type Recording } from '../../cluster/steps/step.ts'
import { bind, CLUSTER } from '../../engine/model.ts'
import { measuring } from './outage-probe.ts'

export const recordAfter: Recording = {
  kind: 'record',
  id: 'evidence-after',
  title: 'Record who reaches whom now',
  why: 'The end of the run is compared with it.',
  reads: ['kube', 'sandboxes', 'reachability', 'entrances', 'netfilter', 'network', 'cni'],
  saveAs: 'after',
}

export const recordBefore: Recording = {
  ...recordAfter,
  id: 'evidence-before',
  title: 'Record who reaches whom, REJECT counters and all rule sets',
  reads: [...recordAfter.reads, 'endpoints', 'ways', 'probed'],
  saveAs: 'before',
}

export const startProbing: Change = {
  kind: 'change',
  id: 'measure',
  title: 'Probe chosen pairs of pods twice a second until the end',
  why: 'The outage of each pod is measured, not guessed.',
  operation: bind(measuring, () => ({ running: true })),
  targets: () => [CLUSTER],
  order: 'serial',
  risk: 'a few new connections a second to pods, host ports and kubelets',
  timeoutMs: minutes(1),
  skippable: 'nothing depends on it, but the outage is then not measured',
}

export const stopProbing: Change = {
  ...startProbing,
  id: 'measured',
  title: 'Stop probing and keep the results',
  why: 'They show the measured outage beside the expected one.',
  operation: bind(measuring, () => ({ running: false })),
  risk: 'none',
}
