/**
 * Mends what an earlier release of migrate left wrong in a cluster that it has moved. No pod restarts, and K3s is not touched.
 * Only the steps that the cluster needs change anything.
 */
import { defineRunbook, phase } from '../src/library/authoring.ts'
import { builtin, isDone } from '../src/library/steps.ts'
import { evidenceBefore, safety, verification } from './shared.ts'

const goal = 'services'

const mending = [builtin['pods-mended'](), builtin['nodes-reachable']()]

export const afterUpdate = defineRunbook({
  name: 'after-update',
  description: 'Mend what an earlier release of migrate left wrong in a moved cluster',
  phases: () => [
    phase('checks', 'Checks', [builtin['inventory-complete']({ goal }), builtin['cluster-whole']({ goal })]),
    evidenceBefore,
    safety,
    phase('mend', 'Mend', mending),
    phase('validate', 'Validate', [verification({ ifOpened: 'warns' })]),
  ],
  finished: (context) => isDone(context, mending),
})
