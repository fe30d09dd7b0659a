import { spawn } from 'node:child_process'
import { afterEach, expect, test } from 'vitest'
import { watchPodNetworks } from '../../../src/evidence/baseline/pod-networks.ts'
import { localNode } from '../../access/ssh/local-node.ts'

const closers: (() => void)[] = []
afterEach(() => {
  for (const close of closers.splice(0)) close()
})

/** A network namespace after these commands. It exists until the end of the test. */
async function namespaceWith(lines: string): Promise<string> {
  const holder = spawn(
    'unshare',
    ['--net', 'bash', '-c', `set -e; PATH=$PATH:/usr/sbin:/sbin; ${lines}; echo ready; exec sleep 60`],
    {
      stdio: ['ignore', 'pipe', 'inherit'],
    },
  )
  closers.push(() => holder.kill())
  await new Promise<void>((resolve, reject) => {
    holder.stdout.once('data', () => resolve())
    holder.once('exit', () => reject(new Error('the namespace was not made')))
  })
  return `/proc/${holder.pid}/ns/net`
}

function here() {
  const node = localNode('here')
  closers.push(node.remove)
  node.before = ({ mode }) => void expect(mode).toBe('read')
  return node
}
const clock = { nowMs: () => Date.now(), sleep: async () => {} }
/** One look. */
const options = { clock, durationMs: 0 }

const plumbing = `ip link set lo up
ip link add eth0 type veth peer name far
ip link set eth0 up; ip link set far up
ip addr add 10.42.0.9/24 dev eth0
ip route add default via 10.42.0.1
ip neigh add 10.42.0.1 lladdr 02:00:00:00:00:01 dev eth0 nud permanent`

test('it reads routes, neighbours and sockets of a healthy namespace', async () => {
  const netns = await namespaceWith(plumbing)
  const choice = { namespace: 'a', pod: 'b', netns, destinations: ['192.0.2.9', '10.42.0.9', '255.255.255.255'] }
  const { networks, problem } = await watchPodNetworks(here(), [choice], options)
  expect(problem).toBeNull()
  const [found] = networks
  expect(found?.routes).toEqual([
    { destination: '192.0.2.9', asked: 10, unicast: 10, answers: ['netlink: unicast'] },
    { destination: '10.42.0.9', asked: 10, unicast: 0, answers: ['netlink: local'] },
    {
      destination: '255.255.255.255',
      asked: 10,
      unicast: 0,
      answers: ['netlink: broadcast'],
    },
  ])
  expect(found?.neighbours).toEqual([{ address: '10.42.0.1', state: 'PERMANENT' }])
  expect(found?.foreignRules).toEqual([])
  expect(found?.sockets).toEqual({ tcp: 0, tcpListening: 0, udp: 0, timeWait: 0 })
})

test('it shows what a process has changed in its namespace', async () => {
  const netns = await namespaceWith(`${plumbing}
ip rule add priority 100 ipproto tcp sport 32768-60999 unreachable
ip addr add 239.255.255.250/32 dev eth0 autojoin
iptables-nft -A OUTPUT -j ACCEPT
exec 3<>/dev/udp/192.0.2.9/53 4<>/dev/udp/192.0.2.9/53`)
  const choice = { namespace: 'a', pod: 'b', netns, destinations: ['192.0.2.9'] }
  const { networks } = await watchPodNetworks(here(), [choice], options)
  // Every route look-up succeeds, but connections fail.
  expect(networks[0]?.routes[0]).toMatchObject({ asked: 10, unicast: 10 })
  expect(networks[0]?.foreignRules).toEqual(['100: from all ipproto tcp sport 32768-60999 no table'])
  expect(networks[0]?.multicastGroups).toContain('239.255.255.250')
  expect(networks[0]?.netfilterTables.join()).toContain('filter')
  expect(networks[0]?.sockets.udp).toBe(2)
})

test('it reports a missing route, and a namespace that does not exist', async () => {
  const netns = await namespaceWith('ip link set lo up')
  const choices = [
    { namespace: 'a', pod: 'b', netns, destinations: ['192.0.2.9'] },
    { namespace: 'a', pod: 'gone', netns: '/run/netns/there-is-no-such-one', destinations: ['192.0.2.9'] },
  ]
  const { networks, problem } = await watchPodNetworks(here(), choices, options)
  expect(networks.map(({ pod }) => pod)).toEqual(['b'])
  expect(networks[0]?.routes[0]).toMatchObject({
    unicast: 0,
    answers: ['netlink: ENETUNREACH'],
  })
  expect(problem).toBe('here: a/gone has no network namespace any longer')
})

test('if it is stopped before the first look, no pod is taken for deleted', async () => {
  const choice = { namespace: 'a', pod: 'b', netns: '/proc/self/ns/net', destinations: [] }
  const { networks, problem } = await watchPodNetworks(here(), [choice], { ...options, signal: AbortSignal.abort() })
  expect(networks).toEqual([])
  expect(problem).toBe("here: stopped before the pods' networks were read")
})
