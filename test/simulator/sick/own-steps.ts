/** The move in place with a user's own steps: before the switch, in the trial, and after the commit. Each leaves a ConfigMap. */
import { runbooks } from '../../../runbooks/runbooks.ts'
import { step } from '../../../src/library/authoring.ts'
import type { RunbookFile } from '../../../src/run/runbook-file.ts'

const kind = { apiVersion: 'v1', kind: 'ConfigMap' }
const namespace = 'kube-system'

const marking = (id: string, on: 'nodes' | 'cluster') =>
  step({
    id,
    title: `Mark ${id}`,
    on,
    order: 'parallel',
    timeoutMs: 30_000,
    read: async ({ kube, node }) => (await kube.get(kind, `${id}-${node}`, namespace)) !== null,
    isDone: (isThere) => isThere,
    apply: ({ kube, node }) => kube.create({ ...kind, metadata: { name: `${id}-${node}`, namespace } }),
    undo: ({ kube, node }) => kube.delete(kind, `${id}-${node}`, namespace),
  })

export const withOwnSteps: RunbookFile = {
  file: '/ours.ts',
  texts: {},
  runbook: runbooks['k3s-flannel-to-cilium-in-place']
    .insertAfter('adopt', marking('own-prepared', 'nodes'))
    .insertAfter('trial', marking('own-tried', 'cluster'), marking('own-tried-on-nodes', 'nodes'))
    .insertAfter('commit-agents', marking('own-committed', 'nodes')),
}
