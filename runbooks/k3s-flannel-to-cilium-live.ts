/**
 * The same move node by node. Nothing is interrupted but each pod's own restart. Both networks run side by side until no pod is
 * left on flannel (Cilium's "dual overlay", adapted to K3s, whose flannel can be switched off only for the whole cluster).
 * kube-router goes first, because two policy controllers break the pods that they share (docs/facts/kube-router.md#marks).
 *
 * Read from top to bottom, the list is the run. Read from bottom to top, it is the rollback. Steps named "On rollback" do
 * nothing in the run: they stand where the rollback needs them.
 */
import { z } from 'zod'
import { InputError } from '../src/base/errors.ts'
import { admitCanary, admitOthersBesideFlannel, endAdmission } from '../src/cluster/cilium/admission-steps.ts'
import {
  auditPolicies,
  carryPodsEverywhere,
  copyPortmap,
  createNodeConfig,
  enforcePolicies,
  installBesideFlannel,
  pullImages,
  removeLeftoversOnRollback,
  removeNodeConfig,
} from '../src/cluster/cilium/install-steps.ts'
import { removeFormerCni } from '../src/cluster/cilium/leftovers.ts'
import { everyPodOnCilium } from '../src/cluster/cilium/pod-checks.ts'
import { closeEgress, movePhase, waves } from '../src/cluster/cilium/wave-steps.ts'
import { cniDirsAgree } from '../src/cluster/cni/checks.ts'
import { backUpDatastore } from '../src/cluster/datastore/steps.ts'
import type { Facts } from '../src/cluster/facts/facts.ts'
import { nothingOfFlannelLeft, removeFlannel, removeFlannelRules } from '../src/cluster/flannel/steps.ts'
import { rollingFlags } from '../src/cluster/k3s/rolling-steps.ts'
import { serveServicesOnRollback } from '../src/cluster/kube-proxy/stale-refusals.ts'
import { removeKubeRouterRules } from '../src/cluster/kube-router/steps.ts'
import { resumeJobs, suspendJobs } from '../src/cluster/pods/steps.ts'
import { correctPolicies } from '../src/cluster/policies/corrected.ts'
import { backup } from '../src/cluster/steps/backups.ts'
import { isDone, phase, preflightGate, wrongParams } from '../src/cluster/steps/step.ts'
import type { World } from '../src/cluster/steps/world.ts'
import type { Runbook } from '../src/engine/model.ts'
import { verified } from '../src/evidence/diagnosis/verification.ts'
import { recordAfter, recordBefore, startProbing, stopProbing } from '../src/evidence/outages/steps.ts'
import type { Inventory } from '../src/inventory/schema.ts'
import { preflightChecks } from './checks.ts'
import { isMoved } from './k3s-flannel-to-cilium.ts'

const name = 'k3s-flannel-to-cilium-live'
const paramsSchema = z.strictObject({ policies: z.enum(['open', 'closed']) })
type Params = z.infer<typeof paramsSchema>

const oneCniDirectory = preflightGate(
  'cni-dirs',
  'K3s looks for CNI configurations in the same directory on every node',
  "Cilium's chart has one directory for all nodes.",
  ['k3s'],
  cniDirsAgree,
)

const policyControllerOff = (inventory: Inventory, policies: Params['policies']) =>
  rollingFlags(inventory, {
    id: 'policies-off',
    title: 'Switch the policy controller off in K3s',
    flags: { 'disable-network-policy': 'true' },
    flannel: true,
    ...(policies === 'closed'
      ? {
          exposure:
            'no policy protects pods that start on a node before it moves. Pods of a node that is moving are open to each other for some seconds. The rules that kube-router left protect all other pods',
        }
      : {}),
  })

const flannelOff = (inventory: Inventory) =>
  rollingFlags(inventory, {
    id: 'flannel-off',
    title: 'Switch flannel off in K3s',
    flags: { 'flannel-backend': 'none' },
    flannel: false,
    again: true,
    pointOfNoReturn:
      'a rollback from here on also restarts K3s on every node, with flannel, before the first pod can move back. Meanwhile no server can join the cluster',
  })

export function flannelToCiliumLive(inventory: Inventory): Runbook<Facts, World, Params> {
  return {
    name,
    description: 'Move the cluster from flannel and kube-router to Cilium node by node, without an outage',
    parseParams(input) {
      const parsed = paramsSchema.safeParse(input ?? {})
      if (parsed.success) return parsed.data
      if (parsed.error.issues.some(({ path }) => path[0] !== 'policies'))
        throw wrongParams(name, parsed.error, 'The only parameter is --policies open or --policies closed')
      throw new InputError(
        `${name} can't enforce NetworkPolicies as usual while pods are on two networks. Choose one:
  --policies open    no policy is enforced from the step kube-router-rules to policies-on: every pod can reach every other
  --policies closed  a pod that a policy selects reaches only pods on its own network until all have moved. This includes DNS`,
        { next: 'add --policies open or --policies closed, or use --runbook k3s-flannel-to-cilium' },
      )
    },
    finished: (facts) => isMoved(facts, inventory) && isDone(facts, [removeFormerCni]),
    phases({ policies }, facts) {
      const found = waves(inventory)
      return [
        phase('checks', 'Checks', [...preflightChecks(inventory, { besideFlannel: true }), oneCniDirectory]),
        phase('evidence', 'Evidence before', [recordBefore]),
        phase('safety', 'Safety', [backup, ...backUpDatastore(inventory), startProbing]),
        phase('quiet', 'Quiet', [
          serveServicesOnRollback,
          suspendJobs,
          ...(inventory.cilium.correctPolicies ? [correctPolicies(inventory)] : []),
        ]),
        phase('stage', 'Stage Cilium beside flannel', [
          pullImages(inventory),
          removeLeftoversOnRollback,
          admitCanary(inventory),
          installBesideFlannel(inventory, 'node-by-node', policies),
          ...admitOthersBesideFlannel(inventory),
          createNodeConfig(inventory),
        ]),
        phase('policies-off', 'Policies off', [
          ...policyControllerOff(inventory, policies),
          policies === 'open' ? removeKubeRouterRules : closeEgress(inventory),
        ]),
        ...found.map((nodes, index) =>
          movePhase(inventory, facts, { nodes, number: index + 1, total: found.length, policies }),
        ),
        phase('flannel-off', 'Flannel off', [
          carryPodsEverywhere(inventory, policies),
          removeNodeConfig(inventory),
          copyPortmap(inventory),
          ...flannelOff(inventory),
        ]),
        phase('clean', 'Clean', [removeFlannelRules, removeFlannel, removeFormerCni]),
        phase('policies', 'Policies on', [
          ...(inventory.cilium.auditPolicies && policies === 'open' ? [auditPolicies(inventory)] : []),
          enforcePolicies(inventory, policies),
          endAdmission,
        ]),
        phase('validate', 'Validate', [
          everyPodOnCilium(inventory),
          nothingOfFlannelLeft,
          resumeJobs,
          stopProbing,
          recordAfter,
          verified(inventory, 'blocks'),
        ]),
      ]
    },
  }
}
