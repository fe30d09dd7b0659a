import { type ClusterStatus, countStates, type FleetStatus } from '../../../src/fleet/status.ts'

const at = '2026-03-23T22:14:05.000Z'
const reasons = {
  drift: 'backup on s1 differs: ["/etc/rancher/k3s/config.yaml"]',
  'lost-node': 'no answer from a1. Restart K3s on the agents did not finish on a1: the connection was lost',
  blocked: 's1: the kernel is 4.19, and Cilium needs 5.10. To do: install a newer kernel <script>alert(1)</script>',
} as const

/** A fleet that has stopped half-way. */
export function someStatus(count: number): FleetStatus {
  const clusters = Array.from({ length: count }, (_, index): ClusterStatus => {
    const hasBegun = index < count * 0.6
    const cause =
      index % 400 === 7
        ? 'blocked'
        : !hasBegun
          ? null
          : index % 300 === 9
            ? 'drift'
            : index % 1100 === 31
              ? 'lost-node'
              : null
    const state = cause
      ? 'held'
      : !hasBegun
        ? 'approved'
        : index > count * 0.58
          ? 'trial'
          : index % 97 === 5
            ? 'rolled-back'
            : 'moved'
    const stands =
      { trial: 'in the trial', moved: 'finished', 'rolled-back': 'rolled back' }[state as string] ?? 'unfinished'
    const hasRun = hasBegun && cause !== 'blocked' && cause !== 'drift'
    return {
      name: `shop-${index + 1}`,
      inventory: `${index}.yaml`,
      state,
      cause,
      reason: cause && reasons[cause],

      labels: { region: ['north', 'south', 'west'][index % 3] ?? '' },
      worker: `w${(index % 3) + 1}`,
      doing: null,
      wave: hasBegun ? Math.floor(index < 255 ? Math.log2(index + 1) + 1 : 8 + (index + 1) / 256) : null,
      group: '56a34188b3f7',
      planId: 'p',
      approval: { by: 'ana@laptop', at },
      run: hasRun ? { id: 'r', checkpoint: 'trial', stands, hasChanges: state !== 'rolled-back', changedAt: at } : null,
    }
  })
  const names = clusters.map(({ name }) => name)
  const outline = [
    'runbook: k3s-flannel-to-cilium-in-place',
    'cilium-beside: install Cilium 1.19.10',
    'cilium-beside: + MTU: 1500',
  ]
  const group = {
    id: '56a34188b3f7',
    clusters: names.slice(2),
    unapproved: 0,
    outline,
    only: [],
    without: [],
    warnings: [],
  }
  const other = {
    id: '7079aeac5e35',
    clusters: names.slice(0, 2),
    unapproved: 2,
    only: ['cilium-beside: + MTU: 1420'],
    without: outline.slice(2),
  }
  return {
    kind: 'fleet-status',
    fleet: 'shops',
    at,
    state: 'stopped',
    reason: 'shop-32 has a node that no longer answers',
    wave: 19,
    counts: countStates(clusters),
    groups: [group, { ...group, ...other }],
    clusters,
    workers: ['w1', 'w2', 'w3'].map((name) => ({
      name,
      host: `${name}.example.com`,
      isUp: true,
      seenAt: at,
      heir: null,
      jobs: 0,
    })),
    decisions: [
      {
        at,
        by: 'ana@laptop',
        what: 'approved group 56a34188b3f7',
        plans: Object.fromEntries(names.map((name) => [name, 'p'])),
      },
    ],
  }
}
