/**
 * The same move node by node. Nothing is interrupted but each pod's own restart. Both networks run side by side until no pod is
 * left on flannel (Cilium's "dual overlay", adapted to K3s, whose flannel can be switched off only for the whole cluster).
 * kube-router goes first, because two policy controllers break the pods that they share.
 *
 * From top to bottom, the list is the run. From bottom to top, it is the rollback, which also runs each `onRollback` that it passes.
 */
import { defineRunbook, phase, z } from '../src/library/authoring.ts'
import { builtin, onRollback, waves } from '../src/library/steps.ts'
import { evidenceBefore, isMoved, quietBeforeMove, safety, validateMove } from './shared.ts'

const choose = `NetworkPolicies can't be enforced as usual while pods are on two networks. Choose one:
  --policies open    no policy is enforced from the step kube-router-rules to policies-on: every pod can reach every other
  --policies closed  a pod that a policy selects reaches only pods on its own network until all have moved. This includes DNS
Or use --runbook k3s-flannel-to-cilium`

export const flannelToCiliumLive = defineRunbook({
  name: 'k3s-flannel-to-cilium-live',
  description: 'Move the cluster from flannel and kube-router to Cilium node by node; each pod restarts',
  startsFrom: ['flannel', 'restarting'],
  options: z.object({
    policies: z
      .enum(['open', 'closed'], { error: choose })
      .describe(
        'NetworkPolicies while the nodes move. open: not enforced. closed: a pod that a policy selects reaches only pods on its own network',
      ),
  }),
  phases: ({ inventory, options: { policies } }) => [
    evidenceBefore,
    safety,
    quietBeforeMove,
    phase('stage', 'Stage Cilium beside flannel', [
      builtin.images(),
      onRollback['cilium-way-back'](),
      builtin.canary(),
      builtin['cilium-beside']({ nodeByNode: true, policies }),
      builtin['canary-healthy'](),
      builtin['policies-allow-nodes'](), // only in a run of an earlier release: add the corrections of its plan
      builtin['policies-protected'](), // remove the admission policy of an earlier release
      builtin['cilium-on-the-rest'](),
      builtin['rest-healthy'](),
      builtin['cilium-on-the-lifeboat'](),
      builtin['cilium-carries-nothing'](),
      builtin['node-config'](),
    ]),
    phase('policies-off', 'Policies off', [
      builtin['services-kept'](),
      onRollback['policies-off-agents-back'](),
      onRollback['policies-off-servers-back'](),
      builtin['policies-off-flags'](),
      builtin['policies-off-servers']({ policies }),
      builtin['policies-off-agents'](),
      policies === 'open' ? builtin['kube-router-rules']() : builtin['egress-closed'](),
    ]),
    ...waves({ inventory }).map((wave) =>
      phase(`move-${wave.number}`, `Move ${wave.nodes.join(', ')}`, [
        builtin.cordon({ wave }),
        builtin['jobs-done']({ wave }),
        onRollback['pods-way-back']({ wave }),
        builtin['on-cilium']({ wave, policies }),
        builtin.pods({ wave, networks: policies === 'open' ? 'connected' : 'apart' }),
        policies === 'closed' ? [builtin['kube-router-rules']({ wave }), builtin['egress-open']({ wave })] : [],
        builtin.moved({ wave, policies }),
        builtin.uncordon({ wave }),
      ]),
    ),
    phase('flannel-off', 'Flannel off', [
      builtin['cilium-everywhere']({ policies }),
      builtin['node-config-gone'](),
      builtin['cni-portmap'](),
      onRollback['flannel-off-agents-back'](),
      onRollback['flannel-off-servers-back'](),
      builtin['flannel-off-flags'](),
      builtin['flannel-off-servers'](),
      builtin['flannel-off-agents'](),
      builtin['services-released'](),
    ]),
    phase('clean', 'Clean', [builtin['flannel-rules'](), builtin['flannel-files'](), builtin['former-cni']()]),
    phase('policies', 'Policies on', [
      policies === 'open' ? builtin['policies-audited']() : [],
      builtin['policies-on']({ policies }),
      builtin['admission-ends'](),
    ]),
    validateMove,
  ],
  finished: (context) => isMoved(context),
})
