/** What the simulated cluster does when it is sick. No command of `migrate` runs here. */
import { expect, test } from 'vitest'
import type { KubeApi } from '../../src/access/kube/api.ts'
import { KubeUnreachableError } from '../../src/access/kube/errors.ts'
import { mustWrite } from '../../src/access/ssh/run.ts'
import { configFile } from './cluster/k3s.ts'
import { isHeard } from './cluster/state.ts'
import { readerOf } from './operator/context.ts'
import type { OperatorProcess } from './operator/process.ts'
import { leftovers } from './sick/leftovers.ts'
import { flannelSite } from './sick/sites.ts'
import { Story } from './sick/story.ts'

async function after(...events: string[]) {
  const story = new Story(flannelSite(3, false))
  const { simulation, state, inventory } = story.site
  const play = async (...more: string[]) => {
    for (const event of more) await story.play(event)
  }
  const act = <T>(work: (process: OperatorProcess) => Promise<T>) =>
    simulation.drive(() => simulation.process('alice', work)) as Promise<T>
  await play(...events)
  return { simulation, state, inventory, play, act }
}

const node = { apiVersion: 'v1', kind: 'Node' }
const restart =
  (name: string, unit = 'k3s') =>
  (process: OperatorProcess) =>
    mustWrite(process.node(name), ['systemctl', 'restart', '--no-block', unit], 30_000)
const answers = (kube: KubeApi) =>
  kube.list(node).then(
    () => true,
    (error) => (error instanceof KubeUnreachableError ? false : Promise.reject(error)),
  )

test('a member that is cut off has no leader and no peers, and its K3s comes back only with them', async () => {
  const { state, inventory, play, act } = await after('etcd-cut-off:s1', 'wait 60s')
  const { nodes } = await act((process) => readerOf(process, inventory).read(['unit', 'etcd'], 'all', null))
  expect(nodes.s1).toMatchObject({ unit: { activeState: 'active' }, etcd: { hasLeader: false, activePeers: 0 } })
  expect(nodes.s2.etcd).toMatchObject({ hasLeader: true, activePeers: 1 })
  expect(isHeard(state, state.nodes.s1)).toBe(false)
  await act(restart('s1'))
  await play('wait 120s')
  expect(state.nodes.s1.unit.phase).toBe('starting')
  expect(state.quorumLosses).toBeUndefined()
  await play('heal', 'wait 30s')
  expect(state.nodes.s1.unit.phase).toBe('active')
})

test.each([
  [['etcd-cut-off:s1'], [false, true], 10],
  [['api-hangs'], [false, false], 20],
  [['operator-away for 5s'], [false, true], 10],
  [['no-ssh:s1', 'no-ssh:s2'], [true, true], 0],
  [['no-ssh:all'], [false, false], 0],
])('with %j, two requests are answered so: %j, in %d s', async (events, expected, seconds) => {
  const { state, act } = await after(...events)
  const startMs = state.nowMs
  expect(await act(async ({ kube }) => [await answers(kube), await answers(kube)])).toEqual(expected)
  expect(Math.floor((state.nowMs - startMs) / 1000)).toBe(seconds)
})

test('a command whose answer is lost has run, and the next one is answered', async () => {
  const { state, act } = await after('answer-lost:a1')
  await expect(act(restart('a1', 'k3s-agent'))).rejects.toMatchObject({ inDoubt: true })
  await act(restart('a1', 'k3s-agent'))
  expect(state.nodes.a1.unit.starts).toBe(3)
})

test('an agent has the flags of the server that it dials, also of one without SSH', async () => {
  const { state, play, act } = await after('agents dial any')
  const { s2, a1 } = state.nodes
  s2.files[configFile].text += 'flannel-backend: none\ndisable-network-policy: true\ndisable-kube-proxy: true\n'
  await act(restart('s2'))
  await play('no-ssh:s2', 'wait 30s')
  const seen = new Set<string>()
  for (let starts = 0; starts < 20; starts++) {
    await act(restart('a1', 'k3s-agent'))
    await play('wait 10s')
    seen.add([a1.runs.flannel, a1.runs.policies, a1.runs.proxy, a1.nodeReady].join())
  }
  expect(seen).toEqual(new Set(['true,true,true,true', 'false,false,false,false']))
})

test('a deleted pod of a cordoned node runs elsewhere, and only the marks on the Node count as left', async () => {
  const { simulation, state, play, act } = await after('down:s2')
  const mark = (unschedulable: true | null, value: string | null) =>
    act(({ kube }) =>
      kube.patch(node, 's2', undefined, { metadata: { annotations: { ours: value } }, spec: { unschedulable } }),
    )
  const dns = () => state.pods.filter(({ labels }) => labels['k8s-app'] === 'kube-dns')
  expect(await mark(true, 'yes')).toMatchObject({ metadata: { annotations: { ours: 'yes' } } })
  await act(({ kube }) => kube.delete({ apiVersion: 'v1', kind: 'Pod' }, 'coredns-1', 'kube-system'))
  await play('wait 10s')
  expect(dns()).toMatchObject([
    { node: 's2', deleted: 'gracefully' },
    { node: expect.not.stringMatching('s2'), ready: true },
  ])
  await play('heal', 'wait 120s')
  expect(dns()).toHaveLength(1)
  expect(leftovers(simulation)).toContain('marks: + s2 ours')
  await mark(null, null)
  expect(leftovers(simulation)).toEqual([])
})

test.each(['s2', 'a1'])(
  'when %s is gone for good, its pods run elsewhere, and nothing counts as left',
  async (name) => {
    const { simulation, state } = await after(`down:${name}`, `gone:${name}`, 'wait 120s')
    const moving = state.pods.filter((pod) => /^(coredns|db)-/.test(pod.name))
    expect(moving.map(({ ready }) => ready)).toEqual([true, true])
    expect(leftovers(simulation)).toEqual([])
  },
)
