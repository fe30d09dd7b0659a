import { spawnSync } from 'node:child_process'
import { setTimeout as sleep } from 'node:timers/promises'
import { describe, expect, test } from 'vitest'
import type { Command, Nodes } from '../../../src/access/ssh/node.ts'
import { readPaths } from '../../../src/cluster/probes/node-paths.ts'
import { someFacts, someInventory } from '../../support/some-facts.ts'
import { noMachine } from '../collect/machine.ts'
import { someNamespaces } from './some-namespaces.ts'

const noListener = spawnSync('sh', ['-c', 'command -v systemd-socket-activate']).status !== 0

/** What s1 and a1 find out about Cilium's ports. `onA1` prepares that node, and `before` comes before each of its commands. */
async function tried(onA1: string, before = async (command: Command) => command) {
  const facts = someFacts()
  facts.nodes = { s1: facts.nodes.s1, a1: facts.nodes.a1 }
  const joined = (name: string) => {
    const address = facts.kube.nodes.find((one) => one.name === name)?.internalIp
    return `ip -n ${name} address add ${address}/24 dev eth0; ip -n ${name} link set eth0 up; ip -n ${name} link set lo up`
  }
  const setup = `ip netns add s1; ip netns add a1; ip -n s1 link add eth0 type veth peer name eth0 netns a1`
  const { nodes, sh } = await someNamespaces(['s1', 'a1'], [setup, joined('s1'), joined('a1')].join('\n'))
  await sh('a1', onA1)
  const get: Nodes['get'] = (name) => ({
    ...nodes.get(name),
    run: async (command) => nodes.get(name).run(name === 'a1' ? await before(command) : command),
  })
  const paths = await readPaths({ ...nodes, get }, facts, someInventory.cilium)
  const found = paths.map(({ to, port, outcome, why }) => [`${to}:${port}`, why ?? outcome])
  return { found: Object.fromEntries(found), sh }
}

const allOpen = { 's1:8473': 'open', 'a1:8473': 'open', 's1:4240': 'open', 'a1:4240': 'open' }

describe.skipIf(noMachine !== undefined || noListener)('the ports between two nodes', () => {
  test('are open where the nodes listen, and refused elsewhere. Nothing stays', async () => {
    const { found, sh } = await tried(':')
    expect(found).toMatchObject({ ...allOpen, 's1:6443': 'refused' })
    for (const node of ['s1', 'a1']) expect(await sh(node, 'ss -lntuH; find /run -maxdepth 1 -name "cni-*"')).toBe('')
  })

  test('are open although one node begins each command seconds after the other', async () => {
    const { found } = await tried(':', (command) => sleep(3_500, command))
    expect(found).toMatchObject(allOpen)
  })

  test('can drop or reject packets', async () => {
    const { found } = await tried(`iptables -A INPUT -p udp --dport 8473 -j DROP
iptables -A INPUT -p tcp --dport 4240 -j REJECT --reject-with tcp-reset; iptables -A INPUT -p tcp --dport 10250 -j DROP`)
    expect(found).toMatchObject({ ...allOpen, 'a1:8473': 'lost', 'a1:4240': 'refused', 'a1:10250': 'timeout' })
  })

  test('are not tried where one is in use', async () => {
    const { found } = await tried('ip link add vx0 type vxlan id 1 dstport 8473 nolearning; ip link set vx0 up')
    expect(found).toMatchObject({ ...allOpen, 'a1:8473': expect.stringContaining('the port is in use') })
  })

  /** Something else sends to a1's port before s1 does. @param python has the socket `one` */
  const afterOthers = (python: string) =>
    tried(':', async (command) => {
      if (command.argv[4] !== 'listen') return command
      const send = `import socket, sys, time
one = socket.socket(type=socket.SOCK_DGRAM); one.connect((sys.argv[1], 8473))
try:
  ${python}
except ConnectionRefusedError: pass`
      const script = `"\${@:2}" && python3 -c "$1" "$9" && stat -c %s /run/cni-migrate-paths.*/udp:8473 >/run/size`
      return { ...command, argv: ['bash', '-c', script, 'others', send, ...command.argv] }
    })

  test('are open after a datagram of somebody else', async () => {
    expect((await afterOthers('one.send(b"no newline")')).found).toMatchObject(allOpen)
  })

  test.each([
    ['a flood, of which 1 MB is kept', 'while True: one.send(bytes(60000)); time.sleep(.01)', 1024 ** 2],
    ['an empty datagram', 'while True: one.send(b""); time.sleep(.01)', 0],
  ])('are not called lost after %s', async (_, python, bytes) => {
    const { found, sh } = await afterOthers(python)
    expect(found['a1:8473']).toBe('the second node stopped listening before all nodes had tried')
    expect(Number(await sh('a1', 'cat /run/size'))).toBe(bytes)
  })

  test('are not called lost when the listener has ended by itself', async () => {
    const { found } = await tried('iptables -A INPUT -p udp -j DROP', async (command) => {
      const [shell, ...rest] = command.argv
      if (rest[3] === 'listen') return { ...command, argv: [shell, ...rest.with(5, '0.5')] }
      return sleep(1_000, command)
    })
    expect(found['a1:8473']).toBe('the second node stopped listening before all nodes had tried')
  })
})
