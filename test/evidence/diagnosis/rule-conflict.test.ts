import { describe, expect, test } from 'vitest'
import type { NodeSignals } from '../../../src/evidence/baseline/evidence.ts'
import { ruleConflict } from '../../../src/evidence/diagnosis/rule-conflict.ts'
import { ruleConflict as conflict } from './support/causes.ts'
import { fromMs, healthy, signals } from './support/evidence.ts'

const on = (more: Partial<NodeSignals>) => {
  const evidence = healthy()
  evidence.signals.s1 = signals(more)
  return ruleConflict.judge(evidence).diagnosis
}
const kubeProxy = (more: Partial<NonNullable<NodeSignals['kubeProxy']>>): Partial<NodeSignals> => ({
  kubeProxy: { mode: 'iptables', syncP99Ms: 90, syncs: 9, lastSyncAgeMs: 5_000, pendingChanges: [], ...more },
})
const lock = (perMinute: number): Partial<NodeSignals> => ({
  xtablesLock: { messages: Math.round(perMinute), perMinute, examples: [] },
})
const bare = { malformedRules: ['-A KUBE-FIREWALL -j DROP'] }

describe('a signal warns beyond its threshold, not at it', () => {
  test.each([
    ['lock messages', lock(1), lock(1.1), 'likely'],
    ['rules without their match condition', {}, bare, 'likely'],
    ['conntrack', { conntrack: { count: 75, max: 100 } }, { conntrack: { count: 76, max: 100 } }, 'possible'],
    [
      'a slow sync, and none for a while',
      kubeProxy({ syncP99Ms: 5_001, lastSyncAgeMs: 60_000 }),
      kubeProxy({ syncP99Ms: 5_001, lastSyncAgeMs: 60_001 }),
      'possible',
    ],
    [
      'a slow sync with many rules',
      { ...kubeProxy({ syncP99Ms: 5_000 }), ruleCounts: { 'ip-nft nat': 10_001 } },
      { ...kubeProxy({ syncP99Ms: 5_001 }), ruleCounts: { 'ip-nft nat': 10_001 } },
      'possible',
    ],
    [
      'waiting endpoint changes',
      kubeProxy({
        pendingChanges: [
          [fromMs, 3],
          [fromMs + 119_000, 9],
        ],
      }),
      kubeProxy({
        pendingChanges: [
          [fromMs, 3],
          [fromMs + 120_000, 9],
        ],
      }),
      'possible',
    ],
    [
      'pods without a sandbox',
      { stuckSandboxes: [{ pod: 'a/b', waitingMs: 300_000, reason: 'no sandbox yet' }] },
      { stuckSandboxes: [{ pod: 'a/b', waitingMs: 300_001, reason: 'no sandbox yet' }] },
      'possible',
    ],
  ] as const)('%s', (_, below, beyond, confidence) => {
    expect(on(below as Partial<NodeSignals>)).toBeNull()
    expect(on(beyond as Partial<NodeSignals>)?.confidence).toBe(confidence)
  })

  test('pending changes that become fewer are no sign', () => {
    expect(
      on(
        kubeProxy({
          pendingChanges: [
            [fromMs, 9],
            [fromMs + 130_000, 3],
          ],
        }),
      ),
    ).toBeNull()
  })

  test('many rules, a slow sync, a restarted CNI or a pod that waits for a volume are no sign alone', () => {
    expect(on({ ruleCounts: { 'ip-nft nat': 30_000 } })).toBeNull()
    expect(on(kubeProxy({ syncP99Ms: 9_000 }))).toBeNull()
    expect(on({ cniRestarts: [{ pod: 'kube-system/cilium-1', restarts: 3, startedMs: fromMs }] })).toBeNull()
    expect(on({ stuckSandboxes: [{ pod: 'a/b', waitingMs: 900_000, reason: 'ContainerCreating' }] })).toBeNull()
  })
})

describe('the decision flow', () => {
  test.each([
    ['lock messages lead to who holds the lock', lock(5), 'lsof /run/xtables.lock'],
    ['damaged rules lead to cordoning the node', bare, 'kubectl cordon s1'],
    [
      'a slow and old sync alone leads to the log',
      kubeProxy({ syncP99Ms: 9_000, lastSyncAgeMs: 90_000 }),
      'journalctl -u k3s -u k3s-agent --since -15min',
    ],
    [
      'a full connection table leads to a larger one',
      { conntrack: { count: 99, max: 100 } },
      'sysctl -w net.netfilter.nf_conntrack_max=200',
    ],
  ] as const)('%s', (_, more, command) => {
    expect(on(more as Partial<NodeSignals>)?.advice.flatMap((one) => one.command ?? [])).toContain(command)
  })

  test('two direct signs make it certain, and no advice is repeated', () => {
    const diagnosis = on({ ...lock(5), ...bare })
    expect(diagnosis?.confidence).toBe('certain')
    const texts = diagnosis?.advice.map(({ text }) => text) ?? []
    expect(new Set(texts).size).toBe(texts.length)
    expect(diagnosis?.advice.some(({ warning }) => warning?.includes('unreachable'))).toBe(true)
  })

  test('it says whether some nodes or all nodes are affected', () => {
    expect(on(lock(5))?.what).toContain('Only the nodes')
    const evidence = healthy()
    for (const name of Object.keys(evidence.signals)) evidence.signals[name] = signals(lock(5))
    expect(ruleConflict.judge(evidence).diagnosis?.what).toContain('All nodes')
  })
})

test('all eight signals are shown, each from the node where it is worst', () => {
  const points = ruleConflict.judge(conflict()).diagnosis?.points ?? []
  expect(points).toHaveLength(9)
  expect(points[0]).toEqual({
    claim: 'kube-proxy needs more than 5 s to write its rules (p99)',
    holds: 'true',
    figure: 's2: 11.0 s',
  })
})

test('signals that could not be read are unknown, and the reason is reported', () => {
  const evidence = healthy()
  evidence.signals.s1 = signals({ ...lock(5), kubeProxy: null, conntrack: null, problems: ['no metrics on 10249'] })
  for (const name of ['s2', 's3', 'a1']) delete evidence.signals[name]
  const { diagnosis, notMeasured } = ruleConflict.judge(evidence)
  expect(notMeasured).toEqual(['s1: no metrics on 10249'])
  expect(diagnosis?.points.filter(({ holds }) => holds === 'unknown')).toHaveLength(4)
})
