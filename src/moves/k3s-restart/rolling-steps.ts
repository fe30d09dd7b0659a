import { z } from 'zod'
import { purgeOf } from '../../changes/cleanup/purge.ts'
import { addressesAway } from '../../changes/load-balancer/outage.ts'
import { isCommitted, onNode } from '../../cluster/cilium/traces.ts'
import { membersUp, needsEveryMember } from '../../cluster/datastore/health.ts'
import { belowQuorum } from '../../cluster/datastore/quorum.ts'
import { switchesFlannelOff, withoutFlannel } from '../../cluster/flannel/flags.ts'
import { runsFlannel } from '../../cluster/k3s/facts.ts'
import { k3sFlags } from '../../cluster/k3s/flags.ts'
import { kubeProxyRuns, serviceLbRuns, withoutKubeProxy, withoutServiceLb } from '../../cluster/k3s/service-flags.ts'
import { bind, CLUSTER, type Effect, type Outage } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import { isPlannedWithoutWaves } from '../../model/earlier-releases/waves.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { announcements } from '../../model/steps/announcements.ts'
import {
  type PlanningContext,
  policies,
  rollbackOnly,
  type StepTable,
  withOptions,
  withTraits,
} from '../../model/steps/declare.ts'
import { type ChangeBody, minutes, nodesOfRole, onNodes } from '../../model/steps/step.ts'
import type { Traits } from '../../model/steps/traits.ts'
import { holdingNewPods } from '../gentle-restart/new-pods.ts'
import { servicesKept, servicesReleased } from '../gentle-restart/services-kept.ts'
import { inWaves } from '../waves/in-waves.ts'
import { betweenJobs } from './between-jobs.ts'
import { k3sRestartedOnRollback } from './on-rollback.ts'
import { k3sRestarted } from './stop-start-restart.ts'

interface Rolling {
  /** Title of the step that sets the flags. */
  title: string
  flags: Readonly<Record<string, string>>
  /** Whether K3s runs flannel afterwards. */
  flannel: boolean
  /** Of the new flags. */
  effects: readonly Effect[]
  /** An earlier step of this run edits the same files. */
  again?: true
  pointOfNoReturn?: string
  /** Cilium's agents pause their watches of the API after the restart, and no keeper holds new pods back meanwhile. */
  dropsNewPods?: true
}

const policiesOff: Rolling = {
  title: 'Switch the policy controller off in K3s',
  flags: { 'disable-network-policy': 'true' },
  flannel: true,
  effects: ['pauses-policies'],
}

const flannelOff: Rolling = {
  title: 'Switch flannel off in K3s',
  flags: { 'flannel-backend': 'none' },
  effects: ['ends-flannel'],
  flannel: false,
  again: true,
  dropsNewPods: true,
  pointOfNoReturn:
    'a rollback from here on also restarts K3s on every node, with flannel, before the first pod can move back. Meanwhile no server can join the cluster',
}

const commit: Rolling = {
  title: 'Switch flannel and the policy controller off in K3s',
  flags: withoutFlannel,
  effects: ['ends-flannel'],
  flannel: false,
}

const kubeProxyOff: Rolling = {
  title: 'Switch kube-proxy off in K3s',
  flags: withoutKubeProxy,
  effects: ['ends-kube-proxy'],
  flannel: false,
  dropsNewPods: true,
}

const serviceLbOff: Rolling = {
  title: 'Switch ServiceLB off in K3s',
  flags: withoutServiceLb,
  effects: ['moves-addresses'],
  flannel: false,
  again: true,
  dropsNewPods: true,
}

type Role = 'server' | 'agent'

const isAlone = ({ nodes }: Inventory) => nodes.filter(({ role }) => role === 'server').length === 1

const inTurn = ({ flags }: Rolling, role: Role, context: PlanningContext) =>
  ({
    why: 'K3s reads flags only when it starts.',
    targets: (facts: Facts) => nodesOfRole(facts, role, context.inventory.lifeboat),
    order: 'serial',
    waves: betweenJobs(
      inWaves(context.inventory, {
        isChecked: true,
        followsRestarts: role === 'agent',
        limit: isPlannedWithoutWaves(context) ? 1 : undefined,
      }),
    ),
    timeoutMs: minutes(10),
    // A second plan may find the flags set and in force: then no node is restarted.
    when: (facts: Facts) => nodesOfRole(facts, 'server').some((name) => k3sFlags.diff(facts, name, { flags }) !== null),
  }) as const

const restartOnRollback = (rolling: Rolling, role: Role) => (context: PlanningContext) =>
  rollbackOnly({
    ...inTurn(rolling, role, context),
    title: `restart K3s on the ${role === 'server' && isAlone(context.inventory) ? role : `${role}s`} with its former flags`,
    operation: k3sRestartedOnRollback(rolling === commit),
  })

const setFlags =
  ({ title, flags, effects, again, pointOfNoReturn }: Rolling) =>
  ({ inventory }: PlanningContext): ChangeBody => ({
    ...onNodes((facts) => nodesOfRole(facts, 'server', inventory.lifeboat)),
    title,
    why: 'Flags go into a drop-in file, which takes precedence; an argument of K3s is edited in the unit. Agents need no change.',
    operation: bind(k3sFlags, () => ({ flags, ...(again ? { again } : {}) })),
    effects: ['edits-flags', ...effects],
    undoEffects: () => ['restores-flags', 'restarts-k3s'],
    risk: 'none until K3s restarts',
    timeoutMs: minutes(2),
    checksFirst: true,
    ...(pointOfNoReturn === undefined ? {} : { pointOfNoReturn }),
  })

const restartMs = 35_000

const goesLast = (facts: Facts, role: Role) => role === 'agent' || nodesOfRole(facts, 'agent').length === 0

const restart = (rolling: Rolling, role: Role, context: PlanningContext) =>
  ({
    ...inTurn(rolling, role, context),
    kind: 'change',
    why: 'K3s reads flags only when it starts. Pods still talk to each other.',
    operation: bind(k3sRestarted, (facts: Facts) => ({
      flannel: rolling.flannel,
      ...(rolling === commit && { leavesPoliciesToCilium: true as const }),
      // Only in the commit is it sure that kube-proxy goes on serving Services afterwards.
      ...(rolling === commit && goesLast(facts, role) && { isLast: true as const }),
    })),
    effects: ['restarts-k3s'],
    takesMs: restartMs,
  }) as const

function apiOutage({ inventory, facts }: PlanningContext): Outage {
  if (isAlone(inventory)) return { what: 'the Kubernetes API, while the server restarts', expectedMs: 20_000 }
  if (needsEveryMember(facts))
    return { what: `the Kubernetes API, because each ${belowQuorum.says}`, expectedMs: 2 * belowQuorum.apiDownMs }
  return { what: 'some new connections to the API, while the server behind them restarts', expectedMs: 20_000 }
}

function outageOf({ dropsNewPods }: Rolling, context: PlanningContext): Outage {
  const api = apiOutage(context)
  const newPods = 'For a minute after each restart of K3s, Cilium may drop the packets of new pods'
  return dropsNewPods ? { ...api, what: `${api.what}. ${newPods}` } : api
}

const restartServers =
  (rolling: Rolling) =>
  (context: PlanningContext): ChangeBody => ({
    ...restart(rolling, 'server', context),
    title: isAlone(context.inventory)
      ? 'Restart K3s on the server'
      : 'Restart K3s on the servers, one after the other, the lifeboat last',
    checksFirst: true,
    risk: 'a server may not come up again. The run then stops',
    availability: membersUp((count) => `${count - 1} of ${count} while one restarts`),
    outage: outageOf(rolling, context),
  })

const restartAgents =
  (rolling: Rolling) =>
  (context: PlanningContext): ChangeBody => ({
    ...restart(rolling, 'agent', context),
    title: 'Restart K3s on the agents, in waves',
    risk: 'no new pod starts on the nodes of a wave meanwhile',
    availability: membersUp((count) => `${count} of ${count}`),
  })

/**
 * The first restarted server that leads K3s' cloud controller deletes ServiceLB's pods (pkg/cloudprovider/cloudprovider.go). Before
 * 1.20, a pod's host port and the Service's address on that node are one entry for Cilium, so the address can go with the pod.
 */
function restartWithoutServiceLb(context: PlanningContext): ChangeBody {
  const { what } = outageOf(serviceLbOff, context)
  const restartsMs = nodesOfRole(context.facts, 'server').length * restartMs
  return {
    ...restartServers(serviceLbOff)(context),
    outage: { what: `${addressesAway.what}, and ${what}`, expectedMs: restartsMs + addressesAway.expectedMs },
  }
}

/** On the way to flannel, the commit's restart serves the stages too. */
const backToFlannel: Traits = { undoneIn: 'restarts', remains: (node) => !runsFlannel(node) }

const restarted: Traits = {
  undoneIn: 'restarts',
  trace: onNode((node, facts) => isCommitted(facts) && !runsFlannel(node)),
}

const holding = <Step extends ChangeBody>(traits: Traits, step: (context: PlanningContext) => Step) =>
  withTraits(traits, (context) => holdingNewPods(step(context), 'K3s'))

const flagsOfCommit: Traits = {
  undoneIn: 'flags',
  remains: switchesFlannelOff,
  trace: ({ facts, withEditedFlags }, node) => isCommitted(facts) && withEditedFlags.includes(node),
  traceInRollback: ({ withEditedFlags }, node) => withEditedFlags.includes(node),
  // It writes several files, and one of them is its trace.
  inTakeOver: 'in-doubt',
}

/** Of a stage's flags, only kube-proxy's rules show anything. */
const withKubeProxy: Traits = { undoneIn: 'stage-restarts', remains: (node) => purgeOf(node, 'kube-proxy') === null }

const onCluster = { kind: 'change', targets: () => [CLUSTER], order: 'serial', timeoutMs: minutes(3) } as const

const keepServices: ChangeBody = {
  ...onCluster,
  title: 'Let Services keep their pods while K3s restarts',
  why: 'Up to Kubernetes 1.34, a restarted kubelet reports pods as not ready until it has probed them. A Service with no pod on another node would refuse its clients.',
  operation: bind(servicesKept, () => undefined),
  effects: ['keeps-services'],
  undoneIn: 'services',
  risk: 'during the restart of its node, a Service whose pods are all on that node also sends clients to a pod that fails',
}

const releaseServices: ChangeBody = {
  ...onCluster,
  title: 'Let Services drop pods that are not ready again',
  why: 'Each restart of K3s also removes publishNotReadyAddresses from the Services again, unless the restart was interrupted.',
  operation: bind(servicesReleased, () => undefined),
  // Plans of earlier releases name an undo for it.
  undoneIn: 'stages',
  risk: 'none',
}

const again = z
  .boolean()
  .default(false)
  .describe("Set `true` if an earlier step of the same run has already edited K3s' flags.")

export const rollingSteps = {
  'services-kept': keepServices,
  'services-released': releaseServices,

  'policies-off-agents-back': withTraits({ undoneIn: 'stage-restarts' }, restartOnRollback(policiesOff, 'agent')),
  'policies-off-servers-back': withTraits({ undoneIn: 'stage-restarts' }, restartOnRollback(policiesOff, 'server')),
  'policies-off-flags': withTraits({ undoneIn: 'flags' }, setFlags(policiesOff)),
  'policies-off-servers': withOptions({ policies }, (given) => ({
    ...restartServers(policiesOff)(given),
    risk: `a server may not come up again. The run then stops. Until its rules are removed, ${announcements['stale-refusals']}`,
    ...(given.policies === 'closed' ? { exposure: announcements['flannel-pods-open'] } : {}),
  })),
  'policies-off-agents': restartAgents(policiesOff),

  'flannel-off-agents-back': withTraits({ undoneIn: 'stage-restarts' }, restartOnRollback(flannelOff, 'agent')),
  'flannel-off-servers-back': withTraits({ undoneIn: 'stage-restarts' }, restartOnRollback(flannelOff, 'server')),
  'flannel-off-flags': withTraits({ undoneIn: 'flags' }, setFlags(flannelOff)),
  'flannel-off-servers': restartServers(flannelOff),
  'flannel-off-agents': restartAgents(flannelOff),

  'commit-agents-back': holding(backToFlannel, restartOnRollback(commit, 'agent')),
  'commit-servers-back': holding(backToFlannel, restartOnRollback(commit, 'server')),
  'commit-flags': withTraits(flagsOfCommit, setFlags(commit)),
  'commit-servers': holding(restarted, restartServers(commit)),
  'commit-agents': holding(restarted, restartAgents(commit)),

  'kube-proxy-off-kept': { ...keepServices, when: kubeProxyRuns },
  'kube-proxy-off-released': { ...releaseServices, when: kubeProxyRuns },
  'kube-proxy-off-agents-back': withTraits(withKubeProxy, restartOnRollback(kubeProxyOff, 'agent')),
  'kube-proxy-off-servers-back': withTraits(withKubeProxy, restartOnRollback(kubeProxyOff, 'server')),
  /** `again`: an earlier step of the run has edited the same files. */
  'kube-proxy-off-flags': withOptions({ again }, { undoneIn: 'flags' }, (given) =>
    setFlags({ ...kubeProxyOff, ...(given.again && { again: true }) })(given),
  ),
  'kube-proxy-off-servers': restartServers(kubeProxyOff),
  'kube-proxy-off-agents': restartAgents(kubeProxyOff),

  'servicelb-off-kept': { ...keepServices, when: serviceLbRuns },
  'servicelb-off-released': { ...releaseServices, when: serviceLbRuns },
  'servicelb-off-servers-back': withTraits({ undoneIn: 'servicelb' }, restartOnRollback(serviceLbOff, 'server')),
  'servicelb-off-flags': withTraits({ undoneIn: 'servicelb' }, setFlags(serviceLbOff)),
  'servicelb-off-servers': restartWithoutServiceLb,
} satisfies StepTable
