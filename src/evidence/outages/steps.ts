import type { StepTable } from '../../cluster/steps/declare.ts'
import { type ChangeBody, minutes } from '../../cluster/steps/step.ts'
import { bind, CLUSTER } from '../../engine/model.ts'
import { measuring } from './outage-probe.ts'

const measure: ChangeBody = {
  kind: 'change',
  title: 'Probe chosen pairs of pods until the end',
  why: 'The outage of each pod is measured, not guessed.',
  operation: bind(measuring, () => ({ running: true })),
  undoWhileDown: 'waits',
  targets: () => [CLUSTER],
  order: 'serial',
  risk: 'a few new connections a second to pods, host ports and kubelets',
  timeoutMs: minutes(1),
  skippable: 'nothing depends on it, but the outage is then not measured',
}

const measured: ChangeBody = {
  ...measure,
  title: 'Stop probing and keep the results',
  why: 'They show the measured outage beside the expected one.',
  operation: bind(measuring, () => ({ running: false })),
  risk: 'none',
}

const recorded = ['kube', 'sandboxes', 'reachability', 'entrances', 'netfilter', 'network', 'cni']

export const outageSteps = {
  'evidence-before': {
    kind: 'record',
    title: 'Record connectivity, REJECT counters and all firewall rules',
    why: 'The end of the run is compared with it.',
    reads: [...recorded, 'endpoints', 'doors', 'ways', 'datagrams', 'probed'],
    saveAs: 'before',
  },

  measure,
  measured,

  /** A trial may last for days. Its rollback must switch back first, so it is not measured. */
  'switch-measured': {
    ...measured,
    operation: { ...measured.operation, undo: { notNeeded: 'the results are kept' } },
  },

  'measure-commit': measure,

  'evidence-after': {
    kind: 'record',
    title: 'Record the connectivity between pods',
    why: 'The end of the run is compared with it.',
    reads: recorded,
    saveAs: 'after',
  },
} satisfies StepTable
