import { z } from 'zod'
import { nodePortsSame } from '../../cluster/policies/node-ports.ts'
import { type StepTable, withOptions } from '../../model/steps/declare.ts'
import { preflightGate } from '../../model/steps/step.ts'
import { networkNeedsMet } from '../in-place/network-needs.ts'
import { ciliumPodsAdmitted } from './cilium-webhooks.ts'
import { cniFolderReady, noOtherPlugins } from './cni-checks.ts'
import { goalAmong } from './goal.ts'
import { hostPorts } from './host-ports.ts'
import { stickyServices } from './kube-proxy-checks.ts'
import { podsCanRestart, podsKeepRunning } from './move-checks.ts'
import { ciliumRangeUnused, oldRangeUnused } from './old-range.ts'
import { dnsCaches, webhooksStayReachable } from './pod-checks.ts'
import { policiesNeverPause } from './policies-paused.ts'
import { nfsThroughServices } from './volume-checks.ts'

const waveAtOnce = z
  .boolean()
  .default(false)
  .describe('Whether the nodes of a wave restart their pods at the same time.')

export const podChecks = {
  'pods-can-move': withOptions(
    { goal: goalAmong(['cilium', 'flannel']).default('cilium'), waveAtOnce },
    ({ waveAtOnce, inventory, goal }) => {
      const podsRestart = goal === 'flannel' || inventory.cilium.move.kind === 'restart'
      return preflightGate({
        title: podsRestart ? 'Pods can be recreated' : 'Pods can move while they run',
        why: podsRestart
          ? 'All pods of a node restart within seconds.'
          : 'Cilium must support every network feature that the pods use today.',
        reads:
          goal === 'cilium'
            ? ['obstacles', 'kube', 'host', 'cni', 'k3s', 'network']
            : ['obstacles', 'kube', 'host', 'k3s'],
        check: (facts) => [
          ...(goal === 'cilium'
            ? [...noOtherPlugins(facts), ...cniFolderReady(facts, inventory), ...hostPorts(facts, inventory)]
            : []),
          ...(podsRestart ? podsCanRestart(facts, inventory, waveAtOnce) : podsKeepRunning(facts, inventory)),
          ...(goal === 'cilium'
            ? [
                ...policiesNeverPause(facts, inventory),
                ...ciliumPodsAdmitted(facts),
                ...networkNeedsMet(facts, inventory),
                dnsCaches(facts, inventory),
                ...oldRangeUnused(facts, inventory),
              ]
            : ciliumRangeUnused(facts)),
        ],
      })
    },
  ),

  'pods-unharmed': preflightGate({
    title: 'Pods and their clients tolerate the change',
    why: "No pod restarts, but kube-proxy's session affinity is lost.",
    reads: ['obstacles', 'kube', 'host'],
    check: (facts) => [
      ...webhooksStayReachable(facts),
      ...nfsThroughServices(facts),
      stickyServices(facts),
      ...nodePortsSame(facts),
    ],
  }),

  'clients-known': preflightGate({
    title: 'Policies see the same client addresses',
    why: 'The source IP that a policy sees behind a NodePort depends on the routing.',
    reads: ['kube'],
    check: nodePortsSame,
  }),
} satisfies StepTable
