import { describe, expect, test } from 'vitest'
import { recreatePods } from '../../src/pods/recreate.ts'
import { type Pod, podName, turnsOf } from '../../src/pods/turns.ts'
import type { Command } from '../../src/ssh/node.ts'
import type { World } from '../../src/steps/world.ts'
import { ToyClock } from '../engine/toy/clock.ts'
import { noting } from '../support/fake-guards.ts'
import { someFacts } from '../support/some-facts.ts'

/** A pod of s1. `web-2` belongs to the Deployment web. */
function pod(name: string, more: Partial<Pod> = {}): Pod {
  const [some] = someFacts().kube.pods
  if (!some) throw new Error('no pod')
  const dns = name.startsWith('dns') ? { namespace: 'kube-system', labels: { 'k8s-app': 'kube-dns' } } : {}
  return { ...some, name, owner: `ReplicaSet/${name.split('-')[0]}-5d9`, ...dns, ...more }
}

const sandboxOf = ({ namespace, name, uid, ip }: Pod) => ({
  ...{ id: name, namespace, name, uid, ip },
  ...{ ready: true, createdMs: 1, netns: `/var/run/netns/${name}` },
})

/** `a b after c d` for each turn. */
function turns(stopping: readonly Pod[], others: readonly Pod[] = []): string[] {
  const names = (list: readonly { name: string }[]) => list.map(({ name }) => name).join(' ')
  return turnsOf([...stopping, ...others], stopping.map(sandboxOf)).map(({ sandboxes, after }) =>
    after.length === 0 ? names(sandboxes) : `${names(sandboxes)} after ${names(after)}`,
  )
}

describe('turns', () => {
  test('DNS first, and half of each workload when the other half is back', () => {
    const pods = ['web-1', 'web-2', 'web-3', 'db-1', 'dns-1', 'dns-2'].map((name) => pod(name))
    expect(turns(pods)).toEqual([
      'dns-1',
      'dns-2 after dns-1',
      'db-1 web-1 web-2 after dns-1 dns-2',
      'web-3 after web-1 web-2 dns-1 dns-2',
    ])
  })

  test('a pod that is not ready is no half, and nothing waits for it', () => {
    const broken = { ready: false }
    const pods = [pod('web-1'), pod('web-2'), pod('web-3', broken), pod('web-4', broken)]
    expect(turns(pods)).toEqual(['web-1 web-3 web-4', 'web-2 after web-1'])
  })

  test('the old and the new pods of a Deployment are one workload; namesakes in other namespaces are not', () => {
    expect(turns([pod('web-1'), pod('web-2', { owner: 'ReplicaSet/web-7f8' })])).toHaveLength(2)
    expect(turns([pod('web-1'), pod('web-2', { namespace: 'pay' })])).toHaveLength(1)
  })

  test('pods of a Job may never come back', () => {
    const job = { owner: 'Job/report', restartPolicy: 'Never' }
    expect(turns([pod('report-1', job), pod('report-2', job)])).toEqual(['report-1 report-2'])
  })

  test('after a resume, the second half still waits for the first', () => {
    expect(turns([pod('web-2')], [pod('web-1'), pod('db-1')])).toEqual(['web-2 after web-1'])
  })
})

describe('two replicas on one node', () => {
  /** Each is ready 5 s after its stop, and listens after `listensAfterMs`. Gives the time between the two stops. */
  async function move(listensAfterMs: number, { listenedBefore = true } = {}) {
    const [clock, notes, stoppedMs] = [new ToyClock(), new Map<string, string>(), new Map<string, number>()]
    const since = (name: string) => clock.nowMs() - (stoppedMs.get(name) ?? Number.POSITIVE_INFINITY)
    const look = async () => {
      const facts = someFacts()
      facts.kube.pods = ['web-1', 'web-2'].map((name) => pod(name, since(name) >= 5_000 ? { ip: '10.52.0.9' } : {}))
      const running = facts.kube.pods.filter(({ name }) => !stoppedMs.has(name))
      if (facts.nodes.s1) facts.nodes.s1.sandboxes = running.map(sandboxOf)
      return facts
    }
    const listens = () => (stoppedMs.has('web-1') ? since('web-1') >= listensAfterMs : listenedBefore)
    const run = async ({ argv, stdin, mode }: Command) => {
      if (mode === 'write') for (const id of argv.slice(4)) stoppedMs.set(id, clock.nowMs())
      const attempt = `${String(stdin).split('\t')[0]}\t${clock.nowMs()}\t1\t${listens() ? 'ok' : 'refused'}\t\n`
      return { kind: 'exited', code: 0, stdout: mode === 'read' ? attempt : '', stderr: '', durationMs: 1 } as const
    }
    const world = { nodes: { get: () => ({ name: 's1', run }) }, look, clock, probe: { follow: async () => {} } }
    await recreatePods(
      world as unknown as World,
      's1',
      {
        reads: ['kube', 'sandboxes'],
        pick: ({ nodes }) => nodes.s1?.sandboxes ?? [],
        hasMoved: (_facts, { ip }) => ip === '10.52.0.9',
        ready: (await look()).kube.pods.map(podName),
      },
      noting(notes),
    )
    return { apartSeconds: Math.floor((since('web-1') - since('web-2')) / 1000), notes: [...notes.values()] }
  }

  test('the second stops when the first is ready on the new network', async () => {
    expect(await move(1_000)).toEqual({ apartSeconds: 5, notes: [] })
  })

  test('and when it answers: a pod without a readiness probe is ready too early', async () => {
    expect(await move(12_000)).toEqual({ apartSeconds: 12, notes: [] })
  })

  test('a port that was closed before is not waited for', async () => {
    expect(await move(Number.POSITIVE_INFINITY, { listenedBefore: false })).toEqual({ apartSeconds: 5, notes: [] })
  })

  test('a ready pod that never answers holds the move up for 30 s, and is named', async () => {
    const notes = ['s1: ready, but no port answered in 30 s: shop/web-1']
    expect(await move(Number.POSITIVE_INFINITY)).toEqual({ apartSeconds: 35, notes })
  })
})
