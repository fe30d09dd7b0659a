import { expect, it, test } from 'vitest'
import type { World } from '../../../src/model/steps/world.ts'
import { k3sRestartedOnRollback } from '../../../src/moves/k3s-restart/on-rollback.ts'
import { k3sRestarted, k3sStarted, k3sStopped } from '../../../src/moves/k3s-restart/stop-start-restart.ts'
import { noting } from '../../support/fake-guards.ts'
import { NodesApi } from '../../support/nodes-api.ts'
import { someFacts } from '../../support/some-facts.ts'

it.each([
  ['active', 812, false],
  ['inactive', 0, true],
  ['failed', 0, true],
  // It ended by itself, and systemd will start it again.
  ['activating', 0, false],
  ['deactivating', 812, false],
])('K3s is %s with process %d: stopped is %s', (activeState, mainPid, stopped) => {
  const facts = someFacts()
  if (facts.nodes.s3) Object.assign(facts.nodes.s3.unit, { activeState, mainPid })
  expect(k3sStopped.diff(facts, 's3', undefined) === null).toBe(stopped)
})

const agentDir = '/var/lib/rancher/k3s/agent/etc/cni/net.d'

it.each([
  ['active', 812, '/etc/cni/net.d', true],
  // The node was rebooted after the stop, so K3s started before its flags were changed.
  ['active', 812, agentDir, false],
  ['activating', 812, '/etc/cni/net.d', false],
  ['failed', 0, agentDir, false],
])('K3s is %s with process %d, containerd uses %s: no change needed is %s', (activeState, mainPid, confDir, done) => {
  const facts = someFacts()
  const { s2 } = facts.nodes
  if (!s2) throw new Error('no node s2')
  Object.assign(s2.unit, { activeState, mainPid })
  s2.k3s.cni.confDir = confDir
  const change = k3sStarted.diff(facts, 's2', { flannel: false })
  expect(change === null).toBe(done)
  if (change) expect(k3sStarted.diff(k3sStarted.predict(facts, 's2', change), 's2', { flannel: false })).toBeNull()
})

it('K3s is restarted only when it runs without flannel and should run with it', () => {
  const facts = someFacts()
  const { s2 } = facts.nodes
  if (!s2) throw new Error('no node s2')
  expect(k3sStarted.diff(facts, 's2', { flannel: true })).toBeNull()
  s2.k3s.cni.confDir = '/etc/cni/net.d'
  const change = k3sStarted.diff(facts, 's2', { flannel: true })
  expect(change).toMatchObject({ unit: 'k3s', role: 'server', flannel: true })
  if (change) expect(k3sStarted.diff(k3sStarted.predict(facts, 's2', change), 's2', { flannel: true })).toBeNull()
})

function onS2() {
  const api = new NodesApi()
  const { s2, s3 } = api.facts.nodes
  if (!s2?.etcd || !s3?.etcd) throw new Error('no servers')
  const nowMs = api.world.clock.nowMs()
  for (const lease of api.facts.kube.leases) lease.renewMs = nowMs
  for (const node of api.facts.kube.nodes) node.heartbeatMs = nowMs
  const commands: string[] = []
  const run = async ({ argv }: { argv: readonly string[] }) => {
    commands.push(argv.join(' '))
    return { kind: 'exited', code: 0, stdout: Buffer.alloc(0), stderr: '' }
  }
  const world = Object.assign(api.world, { nodes: { get: () => ({ name: 's2', run }) } }) as unknown as World
  const shown: string[] = []
  const task = { ...noting(new Map()), say: (line: string) => void shown.push(line) }
  return { api, world, commands, shown, task, s2, etcd: s3.etcd, change: { unit: 'k3s', mainPid: 101, flannel: true } }
}

test('no server is restarted before every etcd member votes and is connected to the others (P4)', async () => {
  const { api, world, commands, shown, task, etcd, change } = onS2()
  etcd.activePeers = 1
  const looks = [
    () => expect(commands).toEqual([]),
    () => {
      expect(commands).toEqual([])
      etcd.activePeers = 2
    },
  ]
  api.onLook = () => looks.shift()?.()
  await k3sRestarted.apply(world, 's2', change, task)
  expect(commands).toEqual(['systemctl restart --no-block k3s'])
  expect(shown).toEqual([expect.stringContaining('etcd on s3 is connected to 1 of 2 peers')])
})

test.each([
  { when: 'no Service would notice', probed: false, heartbeats: [] },
  { when: 'a Service has a pod with a probe there', probed: true, heartbeats: ['1 of 2'] },
  { when: 'no K3s stops after it', probed: true, isLast: true, heartbeats: [] },
  { when: 'another wave follows', probed: true, isLast: true, isLastWave: false, heartbeats: ['1 of 2'] },
])('a restart is complete with a new process, its flags, a healthy cluster and new leases: $when', async (given) => {
  const { api, world, shown, task, s2, etcd, change } = onS2()
  const labels = { app: 'web' }
  Object.assign(api.facts.kube, {
    pods: [{ namespace: 'shop', node: 's2', labels, probed: given.probed }],
    services: [{ namespace: 'shop', selector: labels }],
  })
  const heartbeat = (name: string) => () => Object.assign(api.node(name), { heartbeatMs: world.clock.nowMs() })
  const events = [
    () => Object.assign(s2.unit, { mainPid: 0, activeState: 'activating', subState: 'start' }),
    () => {
      Object.assign(s2.unit, { mainPid: 900, activeState: 'active', subState: 'running' })
      s2.k3s.cni.confDir = '/etc/cni/net.d'
    },
    heartbeat('s1'),
    heartbeat('s2'),
    () => {
      s2.k3s.cni.confDir = '/var/lib/rancher/k3s/agent/etc/cni/net.d'
      etcd.isLearner = true
    },
    () => Object.assign(etcd, { isLearner: false }),
    ...given.heartbeats.map(() => heartbeat('s2')),
    () => {
      for (const lease of api.facts.kube.leases) lease.renewMs = world.clock.nowMs()
    },
  ]
  const wave = { targets: ['s2'], isLast: given.isLastWave ?? true }
  let happened = 0
  api.onLook = () => happened < shown.length && events[happened++]?.()
  await k3sRestarted.verify(world, 's2', { ...change, isLast: given.isLast }, { ...task, wave })
  expect(shown).toEqual(
    [
      'the old process of k3s still runs',
      'k3s is activating (start)',
      'its kubelet has sent no heartbeat yet',
      'its kubelet has sent no heartbeat yet',
      'it still runs without flannel',
      'etcd on s3 is a learner',
      ...given.heartbeats,
      'no server runs the controller manager yet',
    ].map((words) => expect.stringContaining(words)),
  )
})

test('the step for the rollback changes nothing, and remembers whether K3s ran flannel', () => {
  const { facts } = new NodesApi()
  const { s2 } = facts.nodes
  if (!s2) throw new Error('no node s2')
  expect(k3sRestartedOnRollback(false).diff(facts, 's2', undefined)).toEqual({ remember: { flannel: true } })
  s2.k3s.cni.confDir = '/etc/cni/net.d'
  expect(k3sRestartedOnRollback(false).diff(facts, 's2', undefined)).toEqual({ remember: { flannel: false } })
  expect(k3sRestartedOnRollback(false).predict(facts, 's2', { remember: { flannel: false } })).toBe(facts)
})

test('servers start when etcd runs on the one before, and those last that the others have joined', async () => {
  const { api, world, commands, shown, task, etcd } = onS2()
  const { s1, s2, s3 } = api.facts.nodes
  if (!s1 || !s2 || !s3) throw new Error('no servers')
  const flag = { value: 'https://192.0.2.1:6443', from: '/etc/rancher/k3s/config.yaml' }
  for (const one of [s2, s3]) Object.assign(one.k3s.flags, { server: flag })
  for (const one of [s1, s2, s3]) Object.assign(one.unit, { activeState: 'failed', mainPid: 0 })
  const changes = ['s2', 's3', 's1'].map((name) => k3sStarted.diff(api.facts, name, { flannel: false }))
  expect(changes.map((change) => change?.after)).toEqual([undefined, 's2', 's3'])
  const last = changes[2]
  if (!last) throw new Error('s1 would not start')

  etcd.hasLeader = null
  const looks = [() => expect(commands).toEqual([]), () => Object.assign(etcd, { hasLeader: false })]
  api.onLook = () => looks.shift()?.()
  await k3sStarted.apply(world, 's1', last, task)
  expect(commands).toEqual(['systemctl restart --no-block k3s'])
  expect(shown).toEqual(['waiting for etcd on s3, so that these servers do not block each other when they start'])
})

test('a server starts all the same when the one before does not', async () => {
  const { world, commands, task, etcd } = onS2()
  etcd.hasLeader = null
  const beganMs = world.clock.nowMs()
  await k3sStarted.apply(world, 's1', { unit: 'k3s', role: 'server', flannel: false, after: 's3' }, task)
  expect(commands).toHaveLength(1)
  expect(world.clock.nowMs() - beganMs).toBe(20_000)
})

test('in a rollback, too, a server starts when etcd runs on those that are starting', async () => {
  const { api, world, commands, task, s2, etcd } = onS2()
  const { s3 } = api.facts.nodes
  if (!s3 || k3sStopped.undo === undefined || !('run' in k3sStopped.undo)) throw new Error('it has no undo')
  Object.assign(s3.unit, { activeState: 'activating' })
  etcd.hasLeader = null
  let looked = 0
  api.onLook = () => {
    expect(commands).toEqual([])
    if (++looked === 3) etcd.hasLeader = false
  }
  await k3sStopped.undo.run(world, s2.name, { unit: 'k3s', role: 'server' }, task)
  expect([commands.length, looked]).toEqual([1, 3])
})
