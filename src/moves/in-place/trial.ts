/** The trial of a move in place: Cilium carries the pods, and flannel and kube-router stand by on purpose. */
import { InputError } from '../../base/errors.ts'
import { readAgentLog } from '../../cluster/cilium/agent-checks.ts'
import { stageOf } from '../../cluster/cilium/health.ts'
import { ciliumLinkOf } from '../../cluster/cilium/kept-range.ts'
import type { Sandbox } from '../../cluster/pods/containerd.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, firstFew } from '../../model/steps/finding.ts'
import { podLinks } from './facts.ts'

const podEndpoints = about('pod-endpoints', 'every pod has its Cilium endpoint')

export const trialFinding: Finding = about('in-trial', 'the cluster is in the trial').fine(
  'the pods use Cilium; flannel stays ready as a fallback',
)

export const afterTrial = [
  'migrate resume                        ends the trial, and removes flannel',
  'migrate rollback --to before-switch   switches back to flannel in seconds',
  'migrate rollback                      switches back, and then removes Cilium',
]

export const switchedBack = 'the pods use flannel, and Cilium is still installed'

export const afterSwitchBack = [
  'migrate verify                 compares the traffic with the record from before the move',
  'migrate resume --until trial   switches to Cilium again',
  'migrate rollback               removes Cilium',
]

/** By what the agents say. The API lists an endpoint for a while after an agent has lost it. */
export function everyPodHasEndpoint({ kube, nodes }: Facts): Finding[] {
  return Object.values(nodes).map(({ name, endpoints, sandboxes, handover }) => {
    const here = podEndpoints.on(name)
    if (!endpoints) return here.unknown("Cilium's agent did not list its endpoints", readAgentLog)
    const known = new Set(endpoints.map(({ pod }) => pod))
    // Pods end while the cluster is read. Their interfaces are read last.
    const links = handover ? podLinks(handover) : []
    const isThere = ({ id }: Sandbox) => links.some((link) => link === ciliumLinkOf(id) || !link.startsWith('lxc'))
    const running = new Set(sandboxes?.filter((one) => one.ready && isThere(one)).map(namespacedName))
    const pods = kube.pods.filter((pod) => pod.node === name && pod.ready && !pod.hostNetwork).map(namespacedName)
    const without = pods.filter((pod) => running.has(pod) && !known.has(pod))
    return without.length === 0
      ? here.fine('yes')
      : here.blocks(
          `Cilium's agent has no endpoint for ${firstFew(without)}`,
          'delete these pods, so that their replacements get an endpoint. Or roll back to flannel: migrate rollback',
        )
  })
}

/** @throws InputError for the values of a Cilium that still depends on flannel */
export function refuseValuesOfTrial(values: string): void {
  if (stageOf(values) !== 'trial') return
  throw new InputError("Cilium's Helm release still has the temporary values of a move that has not ended", {
    next: 'First finish the move with migrate resume, or return to flannel with migrate rollback',
  })
}
