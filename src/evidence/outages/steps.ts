import { bind } from '../../engine/model.ts'
import type { StepTable } from '../../model/steps/declare.ts'
import { type ChangeBody, minutes, onCluster } from '../../model/steps/step.ts'
import { probeFamilies } from '../../traffic/judge/paths.ts'
import { measuring } from './outage-probe.ts'

const measure: ChangeBody = {
  ...onCluster,
  title: 'Probe chosen pairs of pods until the end',
  why: 'The run measures for how long each probed pod is unreachable.',
  operation: bind(measuring, () => ({ running: true })),
  undoNeeds: 'all-nodes',
  undoWhileDown: 'waits',
  risk: 'a few new connections a second to pods, host ports and kubelets',
  timeoutMs: minutes(1),
  skippable: 'no other step needs this one, but interruptions are then not measured',
}

const measured: ChangeBody = {
  ...measure,
  title: 'Stop probing and keep the results',
  why: 'The results show how long each outage lasted, beside the time that the plan expected.',
  operation: bind(measuring, () => ({ running: false })),
  risk: 'none',
}

const recorded = ['kube', 'sandboxes', 'netfilter', 'network', 'cni']

export const outageSteps = {
  'evidence-before': {
    kind: 'record',
    title: 'Record connectivity, REJECT counters and all firewall rules',
    why: 'At its end, the run compares the cluster with this record.',
    reads: [...recorded, ...probeFamilies, 'endpoints'],
    saveAs: 'before',
  },

  measure: { ...measure, effects: ['measures-traffic'], undoneIn: 'probes' },
  measured: { ...measured, undoneIn: 'measuring', inLaterRun: 'stages' },

  /** A trial may last for days. Its rollback must switch back first, so it is not measured. */
  'switch-measured': {
    ...measured,
    operation: { ...measured.operation, undo: { notNeeded: 'the results are kept' } },
  },

  'measure-commit': { ...measure, undoneIn: 'leftovers' },

  'evidence-after': {
    kind: 'record',
    title: 'Record the connectivity between pods',
    why: 'At its end, the run compares the cluster with this record.',
    reads: [...recorded, 'reachability', 'entrances'],
    saveAs: 'after',
  },
} satisfies StepTable
