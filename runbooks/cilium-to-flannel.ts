/**
 * Moves a cluster that runs Cilium to flannel and kube-router, also if migrate did not install Cilium. After a run of this tool,
 * `migrate rollback` is better: it has the files as they were.
 *
 * K3s is stopped in between: flannel can't start while Cilium's tunnel holds its port, and programs
 * that Cilium left would still translate Services to pods that are gone.
 */
import { defineRunbook, phase, type RunbookContext, type Step } from '../src/library/authoring.ts'
import { builtin, isDone, standingOf } from '../src/library/steps.ts'
import { evidenceBefore, safety, startWithFlannel, stopForFlannel, verification } from './shared.ts'

/** If the rollback of a finished move fails, it leaves the cluster in the state `commit`. */
const ifInCommit = ({ facts }: RunbookContext, step: Step): Step => (standingOf(facts).state === 'commit' ? step : [])
const restOfMove = [
  builtin['decision-gone'](),
  builtin['admission-ends'](),
  builtin['flows-unwatched'](),
  builtin['origin-gone'](),
]

export const ciliumToFlannel = defineRunbook({
  name: 'cilium-to-flannel',
  description: 'Move the whole cluster from Cilium to flannel and kube-router, also if migrate did not install Cilium',
  startsFrom: ['flannel', 'commit', 'restarting', 'cilium', 'both', 'neither'],
  phases: (context) => [
    evidenceBefore,
    safety,
    phase('quiet', 'Quiet', [builtin.quiet(), builtin['start-held']()]),
    phase('uninstall', 'Uninstall Cilium', [builtin['jobs-done'](), builtin['cilium-uninstalled']()]),
    ...stopForFlannel,
    phase('clean', 'Clean', [ifInCommit(context, builtin['keeper-removed']()), builtin['cilium-leftovers']()]),
    startWithFlannel,
    phase('pods', 'Move the pods', [builtin.pods({ to: 'flannel' }), builtin['services-served']()]),
    phase('validate', 'Validate', [
      builtin['pods-on-flannel'](),
      ifInCommit(context, restOfMove),
      builtin['policies-protected'](), // remove the admission policy of an earlier release
      builtin.unquiet(),
      verification,
      builtin['start-released'](),
    ]),
  ],
  finished: (context) =>
    isDone(context, [
      builtin.flags({ flannel: 'on' }),
      builtin['cilium-uninstalled'](),
      builtin['cilium-leftovers'](),
      builtin.pods({ to: 'flannel' }),
    ]),
})
