import { setTimeout as sleep } from 'node:timers/promises'
import { describe, expect, test } from 'vitest'
import type { Command, Nodes } from '../../../src/access/ssh/node.ts'
import { readPaths } from '../../../src/traffic/probes/node-paths.ts'
import { someFacts, someInventory } from '../../support/some-facts.ts'
import { someNamespaces } from './some-namespaces.ts'

/** What s1 and a1 find out about Cilium's ports. `onA1` prepares that node, and `before` comes before each of its commands. */
async function tried(onA1: string, before = async (command: Command, _sh) => command) {
  const facts = someFacts()
  facts.nodes = { s1: facts.nodes.s1, a1: facts.nodes.a1 }
  const joined = (name: string) => {
    const address = facts.kube.nodes.find((one) => one.name === name)?.internalIp
    return `ip -n ${name} address add ${address}/24 dev eth0; ip -n ${name} link set eth0 up; ip -n ${name} link set lo up`
  }
  const setup = `ip netns add s1; ip netns add a1; ip -n s1 link add eth0 type veth peer name eth0 netns a1`
  const { nodes, sh } = await someNamespaces(['s1', 'a1'], [setup, joined('s1'), joined('a1')].join('\n'), {
    findsRaces: true,
  })
  await sh('a1', onA1)
  const get: Nodes['get'] = (name) => ({
    ...nodes.get(name),
    run: async (command) => nodes.get(name).run(name === 'a1' ? await before(command, sh) : command),
  })
  const paths = await readPaths({ ...nodes, get }, facts, someInventory.cilium)
  const found = paths.map(({ to, port, outcome, why }) => [`${to}:${port}`, why ?? outcome])
  return { found: Object.fromEntries(found), sh }
}

const allOpen = { 's1:8473': 'open', 'a1:8473': 'open', 's1:4240': 'open', 'a1:4240': 'open' }

describe('the ports between two nodes', () => {
  test('are open where the nodes listen, and refused elsewhere. Nothing stays', async () => {
    const { found, sh } = await tried(':')
    expect(found).toMatchObject({ ...allOpen, 's1:6443': 'refused', 's1:0': 'open' })
    for (const node of ['s1', 'a1']) expect(await sh(node, 'ss -lntuH; find /run -maxdepth 1 -name "cni-*"')).toBe('')
  })

  test('are open although one node begins each command seconds after the other', async () => {
    const { found } = await tried(':', (command) => sleep(3_500, command))
    expect(found).toMatchObject(allOpen)
  })

  test('can drop or reject packets', async () => {
    const { found } = await tried(`iptables -A INPUT -p udp --dport 8473 -j DROP
iptables -A INPUT -p tcp --dport 4240 -j REJECT --reject-with tcp-reset; iptables -A INPUT -p tcp --dport 10250 -j DROP
iptables -A INPUT -p icmp --icmp-type echo-request -j DROP`)
    expect(found).toMatchObject({
      ...allOpen,
      'a1:8473': 'lost',
      'a1:4240': 'refused',
      'a1:10250': 'timeout',
      'a1:0': 'timeout',
    })
  })

  test('are not tried where one is in use', async () => {
    const { found } = await tried('ip link add vx0 type vxlan id 1 dstport 8473 nolearning; ip link set vx0 up')
    expect(found).toMatchObject({ ...allOpen, 'a1:8473': expect.stringContaining('the port is in use') })
  })

  test('are lost, whatever somebody else has sent there', async () => {
    const send = `import socket
one = socket.socket(type=socket.SOCK_DGRAM); one.connect(("${someFacts().kube.nodes.at(-1).internalIp}", 8473))
for datagram in [b"", b"no token s1", *[bytes(60000)] * 100]: one.send(datagram)`
    const { found } = await tried('iptables -A INPUT -i eth0 -p udp -j DROP', async (command, sh) => {
      if (command.argv[3] === 'try-paths') await sh('a1', `python3 -c '${send}'`)
      return command
    })
    expect(found).toMatchObject({ ...allOpen, 'a1:8473': 'lost' })
  })

  test('are not called lost when the listener has ended by itself', async () => {
    const { found } = await tried('iptables -A INPUT -p udp -j DROP', async (command, sh) => {
      if (command.argv[3] === 'listen-on-paths') return { ...command, stdin: command.stdin.replace('30000', '500') }
      await expect.poll(() => sh('a1', 'ss -lntuH')).toBe('')
      return command
    })
    expect(found['a1:8473']).toBe('the second node stopped listening before all nodes had tried')
  })
})
