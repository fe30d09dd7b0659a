import { expect, test } from 'vitest'
import type { KubeApi } from '../../../src/access/kube/api.ts'
import { readTrafficPaths } from '../../../src/traffic/probes/traffic-paths.ts'
import { machine } from '../../collect/machine.ts'
import { someFacts } from '../../support/some-facts.ts'
import { waysKept } from '../judge/kept.ts'
import { addPod } from './some-paths.ts'

const facts = structuredClone(someFacts())
const { s1 } = facts.nodes
if (!s1) throw new Error('fixture')
facts.nodes = { s1: { ...s1, sandboxes: [] } }
Object.assign(facts.kube, { nodes: facts.kube.nodes.slice(0, 1), pods: [], services: [], policies: [] })
addPod(facts, 'shop', 'web', 's1', { hostPorts: [80] })

/** Node.js may be in a folder that a fake node hides. */
const python = '/usr/bin/python3'

/** Returns when the ports are open. They close with the command, which takes over the shell's process. */
const listen = (...ports: number[]) => {
  const program = `import signal, socket; kept = [socket.create_server(('', port)) for port in [${ports}]]; print(flush=True); signal.pause()`
  return `setpriv --pdeathsig KILL ${python} -c "${program}" </dev/null >/run/listening &\nread -r line </run/listening`
}

/** A node with a kubelet, an API, and a pod with a host port as portmap makes it. */
async function triedWith(rules: string) {
  const setup = `ip addr add ${s1?.address}/32 dev lo
ip netns add web
ip link add veth0 type veth peer name eth0 netns web
ip addr add 10.42.9.1/24 dev veth0; ip link set veth0 up
ip -n web addr add 10.42.9.2/24 dev eth0; ip -n web link set eth0 up; ip -n web route add default via 10.42.9.1
echo 1 >/proc/sys/net/ipv4/ip_forward
for chain in PREROUTING OUTPUT; do iptables -t nat -A $chain -p tcp --dport 80 -j DNAT --to-destination 10.42.9.2:8080; done
iptables -t nat -A POSTROUTING -s 10.42.9.2 -j MASQUERADE
${rules}
mkfifo /run/listening
${listen(10250, 6443)}
nsenter --net=/run/netns/web ${listen(8080)}`
  const node = machine('s1', { setup })
  const nodes = { names: ['s1'], get: () => node, close: async () => {} }
  return { ...facts, ways: await readTrafficPaths(nodes, { list: async () => [] } as unknown as KubeApi, facts) }
}

test("a node that drops its pods' packets, and a host port that leads nowhere, are found in real namespaces", async () => {
  const [before, cutOff, stale] = await Promise.all([
    triedWith(''),
    triedWith(`iptables -A INPUT -i veth0 -d ${s1?.address} -m conntrack --ctstate NEW -j DROP`),
    triedWith(
      'for chain in PREROUTING OUTPUT; do iptables -t nat -I $chain -p tcp --dport 80 -j DNAT --to-destination 10.42.9.99; done',
    ),
  ])
  expect(before.ways.map(({ from, to, port, outcome }) => `${from}>${to}:${port} ${outcome}`)).toEqual([
    'shop/web>node:s1:10250 ok',
    'shop/web>node:s1:6443 ok',
    'node:s1>shop/web:8080 ok',
    'node:s1>host-port:s1:80 ok',
    'shop/web>host-port:s1:80 ok',
  ])
  const blocked = (now: typeof before) =>
    waysKept(before, now).flatMap(({ level, title }) => (level === 'blocks' ? [title] : []))
  expect([before, cutOff, stale].map(blocked)).toEqual([[], ['pods reach the nodes'], ['host ports answer']])
})
