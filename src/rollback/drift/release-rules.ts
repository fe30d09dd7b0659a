/** Whether a run or its rollback can still change Cilium's release without undoing what the owner has done to it. Pure. */
import { failureKeepsCilium } from '../../changes/release/failure-policy.ts'
import { managerKeptAway } from '../../changes/release/ownership.ts'
import { isMigrated, standingFamilies, standingOf } from '../../cluster/cilium/standing.ts'
import { standingText } from '../../cluster/cilium/standing-checks.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { about } from '../../model/steps/finding.ts'
import { configEditsKept, newConfigEditsKept } from '../../moves/stages/config-edits.ts'
import { releaseSame, releaseSameSinceMoveBegan, unchanged, valuesSaved } from './release.ts'

export const releaseStillThere: Rule = {
  checks: [about('cilium-still-installed', "Cilium's release still exists, and the same tool manages it")],
  about: ['writes-values', 'restores-values', 'restores-flags', 'uninstalls-cilium'],
  reads: [...standingFamilies, 'unit'],
  final: true,
  find(now, { inventory, facts, effects }, here) {
    const by = now.kube.cilium.chart?.by
    // The former flags leave the pods to Cilium, also where the run has uninstalled it.
    if (by === undefined && (effects.has('restores-values') || (isMigrated(facts) && effects.has('restores-flags'))))
      return here.blocks(
        `this run changed Cilium's helm release, and that release no longer exists. The cluster is ${standingText(standingOf(now))}`,
        'this run can no longer be rolled back. To see what you can do instead, run: migrate plan',
      )
    if (by === undefined || by === inventory.cilium.install) return []
    return by === 'helm'
      ? here.blocks(
          "the run manages Cilium through K3s' HelmChart object kube-system/cilium, and that object no longer exists",
          'give the release back to K3s: run migrate export FOLDER, then kubectl apply -f FOLDER/helmchart.yaml',
        )
      : here.blocks(
          "the run manages Cilium with helm, but K3s' HelmChart object kube-system/cilium now manages it too, and would undo the run's changes",
          'take the release away from K3s: run migrate export FOLDER, then the commands that it prints',
        )
  },
  reason: 'A run changes and uninstalls the release only through the tool that installed it.',
  remedy:
    'Give the release back to that tool. Or return to flannel with the runbook `cilium-to-flannel`, which restarts every pod.',
  restsOn: { own: 'src/changes/release/installers.ts' },
  examples: [{ in: 'rollback', fires: { 'kube.cilium.chart.by': 'helm' }, remedy: 'undo' }],
}

export const releaseUnchanged: Rule = {
  checks: [unchanged, valuesSaved],
  accepts: {
    'value-dropped:KEY': 'the run or its rollback overwrites this Helm value, which you have set since the plan',
    'value-dropped:cilium-config/KEY': 'it overwrites this key, which was set by hand in that ConfigMap',
  },
  about: ['writes-values', 'restores-values', 'uninstalls-cilium'],
  reads: [...standingFamilies, 'obstacles', 'unit', 'manifests'],
  find(now, run) {
    const { effects } = run
    if (effects.has('writes-values'))
      return [
        ...managerKeptAway(now, 'change'),
        ...releaseSame(run, now, true),
        ...failureKeepsCilium(now, 'blocks'),
        ...newConfigEditsKept(run.facts, now),
      ]
    const removes = effects.has('uninstalls-cilium')
    return [
      ...managerKeptAway(now, removes ? 'remove' : 'change'),
      ...releaseSameSinceMoveBegan(run, now, effects.has('restores-values')),
      // On the way to flannel, a rollback can do without its changes of values.
      ...(removes || effects.has('switches-back')
        ? []
        : [...failureKeepsCilium(now, 'blocks'), ...configEditsKept(now)]),
    ]
  },
  reason:
    'Each write of the release sets the version and all values that the plan has. That undoes an upgrade or a value of yours, and a tool that manages Cilium would undo the write. A rollback that uninstalls Cilium saves your values, and stops only for those that change the traffic.',
  remedy: 'Restore the former version or values with the tool that changed them, and pause that tool.',
  restsOn: { own: 'src/changes/release/values-set.ts' },
  examples: [
    { in: 'trial', fires: { 'installed.bpf.lbMapMax': 9000 }, remedy: 'undo' },
    { in: 'rollback', fires: { 'installed.bpf.lbMapMax': 9000 }, remedy: 'undo' },
  ],
}
