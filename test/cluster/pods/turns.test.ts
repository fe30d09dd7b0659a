import { describe, expect, test } from 'vitest'
import { UnreachableError } from '../../../src/access/ssh/errors.ts'
import type { Command } from '../../../src/access/ssh/node.ts'
import { type Pod, turnsOf } from '../../../src/cluster/pods/turns.ts'
import type { World } from '../../../src/model/steps/world.ts'
import { recreatePods } from '../../../src/moves/pod-restart/recreate.ts'
import { ToyClock } from '../../engine/toy/clock.ts'
import { noting } from '../../support/fake-guards.ts'
import { someFacts } from '../../support/some-facts.ts'

/** A pod of s1. `web-2` belongs to the Deployment web. */
function pod(name: string, more: Partial<Pod> = {}): Pod {
  const [some] = someFacts().kube.pods
  if (!some) throw new Error('no pod')
  const dns = name.startsWith('dns') ? { namespace: 'kube-system', labels: { 'k8s-app': 'kube-dns' } } : {}
  return {
    ...some,
    name,
    owner: `ReplicaSet/${name.split('-')[0]}-5d9`,
    labels: { 'pod-template-hash': '5d9' },
    ...dns,
    ...more,
  }
}

const sandboxOf = ({ namespace, name, uid, ip }: Pod) => ({
  id: name,
  namespace,
  name,
  uid,
  ip,
  ready: true,
  createdMs: 1,
  netns: `/var/run/netns/${name}`,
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

  test('a pod that is not ready is no half', () => {
    const broken = { ready: false }
    const pods = [pod('web-1'), pod('web-2'), pod('web-3', broken), pod('web-4', broken)]
    expect(turns(pods)).toEqual(['web-1 web-3 web-4', 'web-2 after web-1 web-3 web-4'])
  })

  test('the old and the new pods of a Deployment are one workload; namesakes in other namespaces are not', () => {
    expect(
      turns([pod('web-1'), pod('web-2', { owner: 'ReplicaSet/web-7f8', labels: { 'pod-template-hash': '7f8' } })]),
    ).toHaveLength(2)
    expect(turns([pod('web-1'), pod('web-2', { namespace: 'pay' })])).toHaveLength(1)
  })

  test('pods of a Job may never come back', () => {
    const job = { owner: 'Job/report', restartPolicy: 'Never' }
    expect(turns([pod('report-1', job), pod('report-2', job)])).toEqual(['report-1 report-2'])
  })

  test('after a resume, the second half still waits for the first', () => {
    expect(turns([pod('web-2')], [pod('web-1', { ready: false }), pod('db-1')])).toEqual(['web-2 after web-1'])
  })
})

describe('two replicas on one node', () => {
  const never = Number.POSITIVE_INFINITY
  const usual = {
    /** Both from the stop of a pod. */
    readyAfterMs: 5_000,
    listensAfterMs: 1_000,
    listenedBefore: true,
    isConnected: true,
    /** web-1 was stopped just before. */
    isResumed: false,
    canProbe: true,
    apiAwayMs: 0,
  }

  /** Seconds from the stop of web-1 to that of web-2, and from there to the end. */
  async function move(changed: Partial<typeof usual> = {}) {
    const { readyAfterMs, listensAfterMs, listenedBefore, isConnected, ...more } = { ...usual, ...changed }
    const [clock, notes, stoppedMs] = [new ToyClock(), new Map<string, string>(), new Map<string, number>()]
    const startMs = clock.nowMs()
    if (more.isResumed) stoppedMs.set('web-1', startMs)
    const since = (name: string) => clock.nowMs() - (stoppedMs.get(name) ?? never)
    const look = async () => {
      const facts = someFacts()
      const pods = ['web-1', 'web-2'].map((name) =>
        pod(name, stoppedMs.has(name) ? { ip: '10.52.0.9', ready: since(name) >= readyAfterMs } : {}),
      )
      if (facts.nodes.s1) facts.nodes.s1.sandboxes = pods.filter(({ name }) => !stoppedMs.has(name)).map(sandboxOf)
      const reachable = clock.nowMs() - startMs >= more.apiAwayMs
      return { ...facts, kube: { ...facts.kube, reachable, pods: reachable ? pods : [] } }
    }
    const attempt = ({ id }) => {
      const name = /web-\d/.exec(id)?.[0] ?? ''
      const listens = stoppedMs.has(name) ? since(name) >= listensAfterMs : listenedBefore
      return {
        id,
        atMs: clock.nowMs(),
        durationMs: 1,
        outcome: listens ? 'ok' : 'refused',
        said: null,
        firstByteMs: null,
      }
    }
    const run = async ({ argv, stdin, mode }: Command) => {
      if (mode === 'write') for (const id of argv.slice(4)) stoppedMs.set(id, clock.nowMs())
      else if (!more.canProbe) throw new UnreachableError('s1: no answer')
      const stdout = mode === 'read' ? JSON.stringify({ attempts: JSON.parse(stdin).targets.map(attempt) }) : ''
      return { kind: 'exited', code: 0, stdout, stderr: '', durationMs: 1 } as const
    }
    const world = { nodes: { get: () => ({ name: 's1', run }) }, look, clock, probe: { follow: async () => {} } }
    await recreatePods(
      world as unknown as World,
      's1',
      {
        reads: ['kube', 'sandboxes'],
        pick: ({ nodes }) => nodes.s1?.sandboxes ?? [],
        hasMoved: (_facts, { ip }) => ip === '10.52.0.9',
        ready: more.isResumed ? ['shop/web-2'] : ['shop/web-1', 'shop/web-2'],
        isConnected,
      },
      noting(notes),
    )
    const seconds = [since('web-1') - since('web-2'), since('web-2')].map((ms) => Math.floor(ms / 1000))
    return { seconds, notes: [...notes.values()] }
  }
  const late = (name: string) => `s1: migrate continued after 30 s, although these pods do not serve yet: shop/${name}`

  test.each([
    ['each is waited for until it is ready, however long', { readyAfterMs: 90_000 }, [90, 90]],
    ['and until it answers: without a readiness probe it is ready too early', { listensAfterMs: 12_000 }, [12, 12]],
    ['a port that was closed before is not waited for', { listensAfterMs: never, listenedBefore: false }, [5, 5]],
    ['pods move when their ports cannot be tried', { canProbe: false }, [5, 5]],
    ['a resume waits for the one that it does not know as ready', { isResumed: true }, [5, 5]],
    ['nothing stops before the API has named the replicas', { apiAwayMs: 3_000 }, [5, 5]],
  ])('%s', async (_title, changed, seconds) => {
    expect(await move(changed)).toEqual({ seconds, notes: [] })
  })

  test('a ready pod that never answers holds the move up for 30 s, and is named', async () => {
    const notes = [late('web-1'), late('web-1, shop/web-2')]
    expect(await move({ listensAfterMs: never })).toEqual({ seconds: [35, 35], notes })
  })

  test('if the networks are apart, the first may need the second to become ready', async () => {
    expect(await move({ readyAfterMs: never, isConnected: false })).toEqual({
      seconds: [30, 0],
      notes: [late('web-1')],
    })
  })
})
