import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { changeNodes, isRepair } from '../../model/rules/effects.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { about, onEachNode, orFine } from '../../model/steps/finding.ts'
import { datastoreHealthy, datastoreProblem, etcdHealthy, hasLease } from '../datastore/health.ts'
import { apiAskedMs } from '../host/pace.ts'
import { isStopped } from './unit.ts'

/** An older heartbeat proves nothing: the kubelet renews its Lease every 10 s. */
const freshMs = 30_000

/**
 * The time on the nodes when the leases and heartbeats were read. This machine's clock may be wrong, and so may be that of
 * one node: the middle one counts.
 */
function nodesTimeMs(facts: Facts): number {
  const offsets = Object.values(facts.nodes).map(({ host }) => host.clockOffsetMs)
  return apiAskedMs(facts) + (offsets.toSorted((a, b) => a - b)[Math.floor(offsets.length / 2)] ?? 0)
}

/** When a controller of the system last renewed its lease, by its node's clock. null: never. */
export const leaseRenewedMs = ({ leases }: Facts['kube'], name: string): number | null =>
  leases.find((one) => one.namespace === 'kube-system' && one.name === name)?.renewMs ?? null

/** Why the control plane is not healthy, or null. Healthy: the API answers, and its controllers renew their leases, if they have any. */
export function controlPlaneProblem(facts: Facts): string | null {
  if (!facts.kube.reachable) return `the API does not answer: ${facts.kube.error ?? 'no reason given'}`
  for (const name of ['kube-controller-manager', 'kube-scheduler'] as const) {
    if (!hasLease(facts, name)) continue
    const renewMs = leaseRenewedMs(facts.kube, name)
    if (!renewMs || nodesTimeMs(facts) - renewMs > freshMs) return `no server renews the lease ${name} yet`
  }
  return null
}

/**
 * Why not every node is alive, or null. Heartbeats count, because `Ready` may be stale.
 * @param ready whether the nodes must be Ready too; without a CNI configuration they are alive and not Ready
 */
export function nodesProblem(facts: Facts, ready: boolean): string | null {
  const timeMs = nodesTimeMs(facts)
  const known = new Map(facts.kube.nodes.map((node) => [node.name, node]))
  for (const name of Object.keys(facts.nodes)) {
    const node = known.get(name)
    if (!node) return `${name} is not a node of the cluster`
    if (node.heartbeatMs === null) return `${name} has never sent a heartbeat`
    const ageMs = timeMs - node.heartbeatMs
    if (ageMs > freshMs) return `${name} sent its last heartbeat ${Math.round(ageMs / 1000)} s ago`
    if (ready && !node.ready) return `${name} is not Ready: ${node.readyMessage}`
  }
  return null
}

/** Why K3s does not run on every node, or null. Asks systemd, because a heartbeat stays fresh for a while after a stop. */
function unitsProblem(facts: Facts): string | null {
  for (const { name, unit } of Object.values(facts.nodes))
    if (unit.activeState !== 'active') return `${unit.name} on ${name} is ${unit.activeState}`
  return null
}

/** Why K3s is not healthy, or null: the datastore, the control plane, and K3s on each node. */
export const k3sProblem = (facts: Facts): string | null =>
  datastoreProblem(facts) ?? controlPlaneProblem(facts) ?? unitsProblem(facts)

/** The same, and the nodes must be Ready. */
export const clusterProblem = (facts: Facts): string | null => k3sProblem(facts) ?? nodesProblem(facts, true)

const controlPlane = about('control-plane-healthy', 'the control plane is healthy')

/** The datastore and the control plane, without the nodes: these come back first after a restart of all servers. */
export function controlPlaneHealthy(facts: Facts): Finding[] {
  return [
    ...datastoreHealthy(facts),
    controlPlane.blocksIf(controlPlaneProblem(facts), "read K3s' log on a server: journalctl -u 'k3s*'"),
  ]
}

const alive = about('nodes-alive', 'every node is alive')

/** @param nodesReady false while the nodes have no CNI configuration */
export const clusterHealthy = (facts: Facts, { nodesReady = true } = {}): Finding[] => [
  ...controlPlaneHealthy(facts),
  // Without the API, nothing is known of heartbeats, and the control plane's finding blocks.
  ...(facts.kube.reachable
    ? [alive.blocksIf(nodesProblem(facts, nodesReady), "read K3s' log on that node: journalctl -u 'k3s*'")]
    : []),
]

const runs = about('k3s-runs', 'K3s runs on every node')

/** A run that was abandoned half-way may have left K3s stopped on some nodes. */
export function k3sRunning(facts: Facts): Finding[] {
  const findings = onEachNode(facts, 'unit', runs, (unit, here, { name }) => {
    const fix = `start K3s on ${name}: systemctl start --no-block ${unit.name}`
    return isStopped(unit) ? here.blocks(`${unit.name} on ${name} is ${unit.activeState}`, fix) : null
  })
  return orFine(findings, runs, 'yes')
}

export const clusterIsHealthy: Rule = {
  checks: [controlPlane, etcdHealthy, alive, runs],
  about: changeNodes,
  step: 'cluster-whole',
  reads: ['unit', 'k3s', 'host', 'etcd', 'kube'],
  onlyAtStart: true,
  find: (now, run) =>
    isRepair(run) ? clusterHealthy(now, { nodesReady: false }) : [...k3sRunning(now), ...clusterHealthy(now)],
  reason:
    'If something is broken already, nobody can tell later whether the run broke it. For `cilium-to-flannel` and `cilium-revert-to-vxlan`, the nodes need only send heartbeats, because Cilium may be why they are not Ready.',
  remedy: "Read K3s' log on that node, and repair the cause.",
  restsOn: { own: 'the checks after each restart, which wait until the cluster is healthy' },
  examples: [
    { fires: { 'kube.nodes.0.ready': false }, remedy: 'undo' },
    {
      in: 'to-flannel',
      fires: { 'kube.nodes.0.heartbeatMs': null },
      remedy: { 'kube.nodes.0.heartbeatMs': 9e12, 'kube.nodes.0.ready': false },
    },
  ],
}
