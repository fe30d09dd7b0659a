/**
 * Moves running pods from flannel and kube-router to Cilium. No pod restarts, no address changes, and policies are enforced
 * in every moment. Up to `trial`, K3s is not touched and a rollback switches back in seconds.
 *
 * From top to bottom, the list is the run. A rollback goes from bottom to top, and runs each `onRollback` that it passes. It brings the
 * pods back first, and goes on past what is broken: src/cluster/way-back/legs.ts.
 */
import { defineRunbook, phase } from '../src/library/authoring.ts'
import { builtin, onRollback } from '../src/library/steps.ts'
import { evidenceBefore, isMoved, moveChecks, moved, safety, verification } from './shared.ts'

export const inPlaceChecks = [moveChecks({ besideFlannel: true }), builtin['handover-fits']()]

export const inPlace = [
  phase('prepare', 'Prepare', [
    builtin['needs-tried'](),
    builtin['origin-kept'](),
    builtin['flows-recorded'](),
    builtin['policies-corrected'](),
    builtin.images(),
    builtin.decision(),
    builtin.keeper(),
    onRollback['cilium-way-back'](),
    builtin.canary(),
    onRollback['cilium-stop-way-back'](),
    builtin['cilium-beside'](),
    builtin['canary-healthy'](),
    builtin['cilium-on-the-rest'](),
    builtin['rest-healthy'](),
    builtin['cilium-on-the-lifeboat'](),
    builtin['room-for-flannel'](),
    builtin.adopt(),
  ]),
  phase('prove', 'Prove', [builtin['release-tried'](), builtin.proved()]),
  phase('switch', 'Switch', [builtin['flows-watched'](), builtin.switch(), builtin['switch-measured']()]),
  phase('trial', 'Trial', [builtin.trial()]),
  phase('commit', 'Commit', [
    builtin['flows-hold'](),
    builtin['trial-holds'](),
    builtin.commit(),
    onRollback['commit-way-back'](),
    builtin['fresh-etcd-snapshot'](),
    builtin['fresh-sqlite-backup'](),
    builtin['measure-commit'](),
    builtin['services-kept'](),
    onRollback['commit-agents-back'](),
    onRollback['commit-servers-back'](),
    builtin['commit-flags'](),
    builtin['commit-servers'](),
    builtin['commit-agents'](),
  ]),
  phase('clean', 'Clean', [
    builtin['kube-router-rules'](),
    // Before its rules: they let the pods' packets through for as long as these come from its bridge.
    builtin['flannel-files'](),
    builtin['flannel-rules'](),
    builtin['cilium-alone'](),
    builtin['services-released'](),
    builtin['keeper-gone'](),
    builtin['decision-gone'](),
    builtin['admission-ends'](),
  ]),
]

export const flannelToCiliumInPlace = defineRunbook({
  name: 'k3s-flannel-to-cilium-in-place',
  description: 'Move running pods from flannel and kube-router to Cilium, with their addresses and connections',
  startsFrom: ['flannel'],
  phases: () => [
    phase('checks', 'Checks', inPlaceChecks),
    evidenceBefore,
    safety,
    ...inPlace,
    phase('validate', 'Validate', [
      moved,
      verification({ ifOpened: 'blocks' }),
      builtin['flows-unwatched'](),
      builtin['origin-gone'](),
    ]),
  ],
  finished: (context) => isMoved(context),
})
