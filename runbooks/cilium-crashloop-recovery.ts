/**
 * For the incident in which Cilium's agents crash-loop and cut their nodes off, perhaps two of three servers. etcd then has no
 * quorum, and the API answers for moments only. From the one server that is left, the agents are removed as soon as the API
 * answers. Nodes that come back, by a guard or by their power switch, are cleaned of what Cilium left.
 *
 * The plan is made while nodes are unreachable. What these nodes need is found out when they answer, before they are touched
 * (`unsettled`), and only then is the whole cluster checked.
 *
 * If flannel still runs, only pods that lost their network are recreated. If it was switched off, the steps of cilium-to-flannel
 * follow.
 */
import { defineRunbook, phase } from '../src/library/authoring.ts'
import { builtin, isDone, unsettled } from '../src/library/steps.ts'
import { datastoreBackup, startWithFlannel, stopForFlannel } from './shared.ts'

const everyNode = { includeUnreachable: true }

export const ciliumCrashloopRecovery = defineRunbook({
  name: 'cilium-crashloop-recovery',
  description: "Recover from an incident: Cilium's agents crash and cut their nodes off",
  startsFrom: ['flannel', 'restarting', 'cilium', 'both', 'neither', 'unknown'],
  phases(context) {
    const flannelRuns = isDone(context, [builtin.flags({ flannel: 'on' })])
    return [
      phase('checks', 'Checks', [builtin['lifeboat-answers'](), builtin['database-confirmed']()]),
      phase('agents', 'Remove the agents', [builtin['cilium-agents']()]),
      phase('nodes', 'Wait for the nodes', [
        builtin['nodes-back'](),
        builtin['control-plane-back'](),
        builtin['inventory-complete'](),
        builtin['k3s-as-expected'](),
        builtin['restart-harmless'](),
        builtin['rule-sets'](),
        builtin['hosts-fit'](),
        builtin['nothing-ends'](),
      ]),
      phase('safety', 'Safety', [builtin.backup(everyNode), datastoreBackup]),
      phase('quiet', 'Quiet', [builtin.quiet()]),
      phase('release', 'Remove the release', [builtin['cilium-release'](), builtin['former-guards'](everyNode)]),
      ...(flannelRuns ? [] : stopForFlannel),
      phase('clean', 'Clean', [builtin['cilium-leftovers'](everyNode)]),
      ...(flannelRuns ? [] : [startWithFlannel]),
      phase('pods', 'Pods back on flannel', [
        builtin.pods({ to: 'flannel', ...everyNode }),
        builtin['services-served'](everyNode),
      ]),
      phase('validate', 'Validate', [
        builtin['pods-on-flannel'](),
        builtin.unquiet(),
        builtin['dns-answers'](),
        builtin['what-next'](),
      ]),
    ]
  },
  unsettled,
  finished: (context) =>
    unsettled(context).length === 0 &&
    isDone(context, [
      builtin.flags({ flannel: 'on' }),
      builtin['cilium-agents'](),
      builtin['cilium-release'](),
      builtin['former-guards'](),
      builtin['cilium-leftovers'](),
      builtin.pods({ to: 'flannel' }),
    ]),
})
