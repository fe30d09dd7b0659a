/** Why a node can't start a pod now, and what repairs that. Pure. */
import { lostContact } from '../datastore/quorum.ts'
import type { NodeFacts } from '../facts/facts.ts'
import { runsFlannel } from '../k3s/facts.ts'
import { isActive } from '../k3s/unit.ts'
import { fullDisks, isCutOff, isHealthy, lacksQuorum, networkOf, type Sight } from './sight.ts'

export interface Problem {
  says: string
  /** Absent: the rollback repairs it, or another node's repair does. */
  repair?: string
  /** It is usual for some seconds after a restart. */
  mayPass?: true
}

export function problemOf(sight: Sight, node: NodeFacts): Problem | null {
  const { name, unit } = node
  const [listed, network, full] = [
    sight.kube?.nodes.find((one) => one.name === name),
    networkOf(sight, node),
    fullDisks(node),
  ]
  const log = `read journalctl -u ${unit.name}`
  if (isCutOff(sight, node))
    return {
      says: lostContact(name),
      repair: 'let the servers reach each other on TCP 2379 and 2380',
    }
  if (!isHealthy(node) && unit.mainPid !== 0 && lacksQuorum(sight))
    return { says: `K3s on ${name} waits for etcd, which has no quorum`, mayPass: true }
  if (!isActive(unit))
    return {
      says: `K3s does not run on ${name}`,
      repair: `start ${unit.name}; if it fails, ${log}`,
      ...(unit.mainPid !== 0 && { mayPass: true }),
    }
  if (network === 'none' || (network === 'flannel' && !runsFlannel(node)))
    return {
      says: `${name} ${listed?.ready === false ? 'is not Ready' : 'has no pod network'}, because its K3s runs without flannel`,
    }
  if (listed?.ready === false)
    return { says: `${name} is not Ready: ${listed.readyMessage}`, repair: log, mayPass: true }
  if (full.length > 0)
    return { says: `${full.join(' and ')} is full on ${name}`, repair: `free some space in ${full.join(' and ')}` }
  if (network === 'unknown')
    return { says: `${name} is between two networks`, repair: 'read journalctl -u cni-migrate-handover', mayPass: true }
  if (network === 'flannel' && node.cni.files['/run/flannel/subnet.env'] === undefined)
    return { says: `flannel has not started on ${name}`, repair: log, mayPass: true }
  const isTainted = listed?.taints.some((taint) => taint.startsWith('node.cilium.io/agent-not-ready'))
  const lacksAgent =
    network === 'cilium' && sight.kube?.cilium.agents.some((agent) => agent.node === name && agent.ready) === false
  if (!isTainted && !lacksAgent) return null
  const says = `${name} starts no pods, because Cilium's agent is not ready there`
  return sight.kube?.cilium.daemonSet ? { says, repair: "repair Cilium's agent", mayPass: true } : { says }
}
