/**
 * Moves the whole K3s cluster from flannel and kube-router to Cilium in one go. Two orders of the same steps:
 *
 * staged         Cilium first starts beside flannel, so a Cilium that can't run shows before anything is stopped.
 * flannel-first  Flannel is removed before Cilium comes, so the outage is longer. For clusters without a second tunnel port.
 *
 * From top to bottom, the list is the run. From bottom to top, it is the rollback, which also runs each `onRollback` that it passes.
 */
import { defineRunbook, phase, z } from '../src/library/authoring.ts'
import { builtin, onRollback } from '../src/library/steps.ts'
import { evidenceBefore, isMoved, quietBeforeMove, safety, validateMove } from './shared.ts'

const policiesOn = phase('policies', 'Policies on', [
  builtin['policies-audited'](),
  builtin['policies-on'](),
  builtin['admission-ends'](), // remove the labels that allowed Cilium node by node
])

export const staged = [
  quietBeforeMove,
  phase('stage', 'Stage Cilium beside flannel', [
    builtin.images(), // pull Cilium's images
    onRollback['cilium-way-back'](),
    builtin.canary(), // allow Cilium on one node
    builtin['cilium-beside'](), // install it, with no pod on it
    builtin['canary-healthy'](),
    builtin['policies-allow-nodes'](), // only in a run of an earlier release: add the corrections of its plan
    builtin['policies-protected'](), // remove the admission policy of an earlier release
    builtin['cilium-on-the-rest'](),
    builtin['rest-healthy'](),
    builtin['cilium-on-the-lifeboat'](),
    builtin['cilium-carries-nothing'](),
    builtin['cni-portmap'](),
    builtin['cni-seed'](), // write its CNI configuration where K3s without flannel looks
  ]),
  phase('stop', 'Stop K3s', [
    builtin['jobs-done'](),
    onRollback['policies-way-back'](),
    onRollback['pods-way-back'](),
    onRollback['reconnect-way-back'](),
    onRollback['cluster-way-back'](),
    builtin['stop-agents'](),
    builtin['stop-servers'](),
  ]),
  phase('flags', 'Flags', [builtin.flags()]),
  phase('start', 'Start K3s', [
    builtin['start-servers'](),
    builtin['servers-settled'](),
    builtin['start-agents'](),
    builtin['nodes-heard'](), // wait for every node's heartbeat
    builtin['cilium-reconnected'](), // restart its agents, which lost the API
  ]),
  phase('pods', 'Move the pods', [onRollback['mixed-way-back'](), builtin['kube-router-rules'](), builtin.pods()]),
  phase('clean', 'Clean', [builtin['flannel-rules'](), builtin['flannel-files']()]),
  policiesOn,
]

const flannelFirst = [
  quietBeforeMove,
  phase('stage', 'Images', [builtin.images()]),
  phase('stop', 'Stop K3s', [
    builtin['jobs-done'](),
    onRollback['pods-way-back'](),
    onRollback['cluster-way-back'](),
    builtin['stop-agents'](),
    builtin['stop-servers'](),
    // While K3s is stopped on rollback too: flannel can't start while cilium_vxlan holds its port.
    onRollback['cilium-way-back'](),
  ]),
  phase('flags', 'Flags', [builtin.flags(), builtin['cni-portmap']()]),
  phase('clean', 'Clean', [builtin['kube-router-rules'](), builtin['flannel-rules'](), builtin['flannel-files']()]),
  phase('start', 'Start K3s', [
    builtin['start-servers'](),
    builtin['servers-settled'](),
    builtin['start-agents'](),
    builtin['nodes-heard']({ ready: false }),
  ]),
  phase('pods', 'Install Cilium, move the pods', [
    builtin.canary(),
    builtin['cilium-carrying'](),
    builtin['canary-healthy']({ besideFlannel: false }),
    builtin['policies-allow-nodes'](), // only in a run of an earlier release: add the corrections of its plan
    builtin['policies-protected'](), // remove the admission policy of an earlier release
    builtin['cilium-on-the-rest'](),
    builtin['rest-healthy']({ besideFlannel: false }),
    builtin['cilium-on-the-lifeboat'](),
    builtin.pods({ networks: 'apart' }),
    builtin['hostport-rules'](),
  ]),
  policiesOn,
]

export const flannelToCilium = defineRunbook({
  name: 'k3s-flannel-to-cilium',
  description: 'Move the whole cluster from flannel and kube-router to Cilium in one go',
  startsFrom: ['flannel', 'restarting'],
  options: z.object({
    order: z
      .enum(['staged', 'flannel-first'])
      .default('staged')
      .describe(
        'staged: Cilium first starts beside flannel. flannel-first: for clusters without a free tunnel port or pod range',
      ),
  }),
  phases: ({ options: { order } }) => [
    evidenceBefore,
    safety,
    ...(order === 'staged' ? staged : flannelFirst),
    validateMove,
  ],
  finished: (context) => isMoved(context),
})
