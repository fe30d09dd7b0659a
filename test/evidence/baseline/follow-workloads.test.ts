import { expect, test } from 'vitest'
import { whileRunning, withoutEnded, withSuccessors } from '../../../src/evidence/baseline/follow-workloads.ts'
import { lifeOf } from '../../../src/evidence/baseline/observed/pod-lives.ts'
import { fromMs, nodeOf, pod, series } from '../diagnosis/support/evidence.ts'
import { livesOf, shop } from './observed/some-traffic.ts'

const endedMs = fromMs + 30_000
const evidence = shop()
const lives = livesOf(evidence).map((life) => (life.pod.name === 'web' ? { ...life, endedMs } : life))
const to = (server: string, fails: (afterMs: number) => boolean) =>
  series({ from: 'shop/cli', fromNode: 's1', to: server, toNode: 's2' }, (afterMs) => [
    1,
    fails(afterMs) ? 'timeout' : 'ok',
  ])
const failuresLeft = (one: ReturnType<typeof to>, known = lives) =>
  whileRunning([one], known, evidence.facts)[0].attempts.filter(([, , outcome]) => outcome !== 'ok').length

test('a pod that is deleted ends its probes, and what failed before stays', () => {
  expect(failuresLeft(to('shop/web', (ms) => ms >= 30_000))).toBe(0)
  expect(failuresLeft(to('shop/web', (ms) => ms < 5_000 || ms >= 30_000))).toBe(10)
})

test('the next pod of the same name counts once it is ready', () => {
  const next = { ...lifeOf(pod('shop', 'web', 's2', { uid: 'next' }), endedMs), readyMs: fromMs + 50_000 }
  expect(
    failuresLeft(
      to('shop/web', (ms) => ms >= 30_000),
      [...lives, next],
    ),
  ).toBe(20)
})

test('a Service may fail while it changes its pods, unless it never works', () => {
  expect(failuresLeft(to('service:shop/web', (ms) => ms >= 30_000 && ms < 33_000))).toBe(0)
  expect(failuresLeft(to('service:shop/web', () => true))).toBe(120)
})

test('another pod of the workload takes the place of one that has ended', () => {
  const now = structuredClone(evidence)
  now.facts.kube.pods.push(pod('shop', 'web-x7k2p', 's1'))
  nodeOf(now, 's1').sandboxes = [
    { namespace: 'shop', name: 'web-x7k2p', ready: true, netns: '/run/netns/a', createdMs: 1 },
  ]
  expect(withSuccessors([to('shop/web', () => false)], evidence.facts, withoutEnded(now.facts, lives))).toMatchObject([
    { id: 'shop/cli>shop/web-x7k2p:8080', toNode: 's1', sort: 'same-node' },
  ])
})
