/** Why a node can't start or serve a pod now, and what repairs that. Pure. */
import type { KubePod } from '../../access/kube/facts.ts'
import { lostContact } from '../../cluster/datastore/quorum.ts'
import { runsFlannel } from '../../cluster/k3s/facts.ts'
import { isActive } from '../../cluster/k3s/unit.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import type { NodeFacts } from '../../model/facts/facts.ts'
import { firstFew } from '../../model/steps/finding.ts'
import { fullDisks, isCutOff, isHealthy, lacksQuorum, type Observed, switchedTo } from './observed.ts'

export const repairAgent = "repair Cilium's agent"

export interface Problem {
  /** One sentence for all the nodes that have this problem. */
  says(names: readonly string[]): string
  /** Absent: the rollback repairs it, or another node's repair does. */
  repair?: string
  /** It is usual for some seconds after a restart. */
  mayPass?: true
  /** It does not keep pods from starting. */
  startsPods?: true
}

export const areText = (names: readonly string[]): string => `${firstFew(names)} ${names.length === 1 ? 'is' : 'are'}`

function podAt(pods: readonly KubePod[], address: string): string | undefined {
  const pod = pods.find(({ ip, ip6, phase }) => [ip, ip6].includes(address) && ['Pending', 'Running'].includes(phase))
  return pod && namespacedName(pod)
}

export function problemOf(observed: Observed, node: NodeFacts): Problem | null {
  const { name, unit } = node
  const [listed, network, full] = [
    observed.kube?.nodes.find((one) => one.name === name),
    switchedTo(observed, node),
    fullDisks(node),
  ]
  const log = `read journalctl -u ${unit.name}`
  if (isCutOff(observed, node))
    return {
      says: (names) => lostContact(firstFew(names)),
      repair: 'let the servers reach each other on TCP 2379 and 2380',
    }
  if (!isHealthy(node) && unit.mainPid !== 0 && lacksQuorum(observed))
    return { says: (names) => `K3s on ${firstFew(names)} waits for etcd, which has no quorum`, mayPass: true }
  if (!isActive(unit))
    return {
      says: (names) => `K3s does not run on ${firstFew(names)}`,
      repair: `start ${unit.name}; if it fails, ${log}`,
      ...(unit.mainPid !== 0 && { mayPass: true }),
    }
  if (network === 'none' || (network === 'flannel' && !runsFlannel(node)))
    return {
      says(names) {
        const [has, its] = names.length === 1 ? ['has', 'its'] : ['have', 'their']
        const state =
          listed?.ready === false ? `${areText(names)} not Ready` : `${firstFew(names)} ${has} no pod network`
        return `${state}, because ${its} K3s runs without flannel`
      },
    }
  if (listed?.ready === false)
    return { says: (names) => `${areText(names)} not Ready: ${listed.readyMessage}`, repair: log, mayPass: true }
  if (full.length > 0)
    return {
      says: (names) => `${full.join(' and ')} is full on ${firstFew(names)}`,
      repair: `free some space in ${full.join(' and ')}`,
    }
  if (network === 'unknown')
    return {
      says: (names) => `${areText(names)} between two networks`,
      repair: 'read journalctl -u cni-migrate-handover',
      mayPass: true,
    }
  if (network === 'flannel' && node.cni.files['/run/flannel/subnet.env'] === undefined)
    return { says: (names) => `flannel has not started on ${firstFew(names)}`, repair: log, mayPass: true }
  const closed = node.handover?.closed?.map(
    (address) => podAt(observed.kube?.pods ?? [], address) ?? `the pod at ${address}`,
  )
  if (closed)
    return {
      says: (names) =>
        `New connections of ${names.length === 1 ? firstFew([...new Set(closed)]) : 'some pods'} are dropped on ${firstFew(names)}, until kube-router is seen to enforce their policies`,
      mayPass: true,
      startsPods: true,
    }
  const isTainted = listed?.taints.some((taint) => taint.startsWith('node.cilium.io/agent-not-ready'))
  const lacksAgent =
    network === 'cilium' && observed.kube?.cilium.agents.some((agent) => agent.node === name && agent.ready) === false
  if (!isTainted && !lacksAgent) return null
  const says: Problem['says'] = (names) =>
    `No pod starts on ${firstFew(names)}, because Cilium's agent is not ready there`
  return observed.kube?.cilium.daemonSet ? { says, repair: repairAgent, mayPass: true } : { says }
}
