import { describe, expect, test } from 'vitest'
import { readDatagrams } from '../../../src/traffic/probes/datagrams.ts'
import { askProbe } from '../../../src/traffic/probes/requests.ts'
import { onNetwork } from '../../support/on-network.ts'
import { datagramsKept, lostIn } from '../judge/kept.ts'
import { someNamespaces } from './some-namespaces.ts'
import { twoNodesWithUdp } from './some-paths.ts'

/** Routed pods with flannel's MTU, and the translations of kube-proxy and portmap. */
const setup = `
ip netns add s1; ip netns add a1
ip link add eth0 netns s1 type veth peer eth0 netns a1
node() {
  ip -n $1 link set lo up; ip -n $1 link set eth0 up; ip -n $1 addr add $2/24 dev eth0
  ip netns exec $1 sysctl -qw net.ipv4.ip_forward=1
  ip -n $1 route add $3 via $4 mtu 1450
  ip netns exec $1 nft -f /dev/stdin <<END
table ip nat {
  chain pre {
    type nat hook prerouting priority -100
    ip daddr 10.43.0.53 udp dport 53 dnat to 10.42.1.3:5353
    fib daddr type local udp dport { 30053, 5353 } dnat to 10.42.1.3:5353
  }
}
END
}
node s1 192.168.77.11 10.42.1.0/24 192.168.77.14; node a1 192.168.77.14 10.42.0.0/24 192.168.77.11
pod() {
  ip netns add $2; ip link add $2 netns $1 mtu 1450 type veth peer eth0 netns $2 mtu 1450
  ip -n $1 link set $2 up; ip -n $1 addr add \${3%.*}.1/32 dev $2; ip -n $1 route add $3 dev $2
  ip -n $2 link set eth0 up; ip -n $2 addr add $3/32 dev eth0; ip -n $2 route add default via \${3%.*}.1 dev eth0 onlink
}
pod s1 web-s1 10.42.0.2; pod a1 web-a1 10.42.1.2; pod a1 dns 10.42.1.3`

/** The same over IPv6. */
const secondFamily = `
node6() {
  ip -n $1 addr add $2/64 dev eth0 nodad
  ip netns exec $1 sysctl -qw net.ipv6.conf.all.forwarding=1
  ip -n $1 route add $3 via $4 mtu 1450
  ip netns exec $1 nft -f /dev/stdin <<END
table ip6 nat {
  chain pre {
    type nat hook prerouting priority -100
    ip6 daddr fd00:43::53 udp dport 53 dnat to [fd00:42:0:1::3]:5353
    fib daddr type local udp dport { 30053, 5353 } dnat to [fd00:42:0:1::3]:5353
  }
}
END
}
node6 s1 fd00:77::1 fd00:42:0:1::/64 fd00:77::2; node6 a1 fd00:77::2 fd00:42::/64 fd00:77::1
pod6() {
  ip -n $1 addr add \${3%:*}:1/128 dev $2 nodad; ip -n $1 route add $3 dev $2
  ip -n $2 addr add $3/128 dev eth0 nodad; ip -n $2 route add default via \${3%:*}:1 dev eth0 onlink
}
pod6 s1 web-s1 fd00:42::2; pod6 a1 web-a1 fd00:42:0:1::2; pod6 a1 dns fd00:42:0:1::3`

async function cluster({ dualStack = false } = {}) {
  const facts = twoNodesWithUdp()
  if (dualStack) onNetwork('vxlan', { dualStack }, facts).kube.services[0].clusterIp6 = 'fd00:43::53'
  const { nodes, sh } = await someNamespaces(['s1', 'a1'], setup + (dualStack ? secondFamily : ''), {
    findsRaces: true,
  })
  // A node asks for its neighbours only once its link-local addresses are proved.
  for (const node of ['s1', 'a1'])
    if (dualStack) await expect.poll(() => sh(node, 'ip -6 addr show tentative')).toBe('')
  return { nodes, sh, read: async () => ({ ...facts, datagrams: await readDatagrams(nodes, facts) }) }
}

describe('datagrams', () => {
  test('of every size arrive, reach no socket, and leave nothing behind', async () => {
    const { read, sh } = await cluster()
    const now = await read()
    expect(new Set(now.datagrams.map(({ kind }) => kind))).toEqual(
      new Set(['node-to-pod', 'pod-to-pod', 'service', 'node-port', 'host-port']),
    )
    expect(datagramsKept(now, now)).toMatchObject([
      {
        level: 'fine',
        detail: expect.stringMatching(/^paths that were tested, and answer: /),
      },
    ])
    expect(now.datagrams.map(({ arrivedBytes }) => arrivedBytes)).toContainEqual([32, 1422, 1440, 1472, 4000])
    // InDatagrams and NoPorts.
    expect(await sh('dns', 'grep ^Udp: /proc/net/snmp | tail -n 1')).toMatch(/^Udp: 0 0 /)
    expect(await sh('s1', 'ip route get 192.168.77.14')).not.toContain('mtu')
    await expect.poll(() => sh('dns', 'nft list tables; ls /run /mnt/a1')).not.toMatch(/cni.migrate/)
  })

  test("are missed when a pod's end of its veth has a smaller MTU than the node's, also without a record", async () => {
    const { read, sh } = await cluster()
    const before = await read()
    await sh('a1', 'ip link set web-a1 mtu 1500; ip link set dns mtu 1500')
    const now = await read()
    const [found, ...others] = datagramsKept(before, now)
    expect([found?.level, others]).toEqual(['blocks', []])
    expect(found?.detail).toMatch(
      /shop\/web-a1 at 10.42.1.2:9 \(datagrams of 1440, 1472, 4000 bytes were lost from [^)]*a1/,
    )
    expect(lostIn(before, now).map(({ name }) => name)).toEqual(
      expect.arrayContaining(['nodes -> shop/dns:30053/udp', 'nodes -> shop/dns:5353/udp']),
    )
    expect(datagramsKept(twoNodesWithUdp(), now).map(({ level }) => level)).toEqual(['blocks', 'unknown'])
  })

  test('are tried over IPv6 too, and count only with all their fragments', async () => {
    const { read, sh } = await cluster({ dualStack: true })
    const before = await read()
    const kinds = (isIpv6) => before.datagrams.filter(({ ipv6 }) => ipv6 === isIpv6).map(({ kind }) => kind)
    expect(kinds(true)).toEqual(kinds(undefined))
    expect(datagramsKept(before, before).map(({ level }) => level)).toEqual(['fine'])
    expect(await sh('dns', 'grep -E "^Udp6(InDatagrams|NoPorts)" /proc/net/snmp6')).not.toMatch(/\s[1-9]/)
    await sh(
      'web-a1',
      `echo 'table ip6 wall { chain pre { type filter hook prerouting priority -500; frag frag-off > 0 drop; }; }' | nft -f /dev/stdin`,
    )
    const [found, ...others] = datagramsKept(before, await read())
    expect([found?.level, others]).toEqual(['blocks', []])
    expect(found?.detail).toContain(
      'shop/web-a1 at [fd00:42:0:1::2]:9 (datagrams of 1420, 1452, 3980 bytes were lost from s1, shop/web-s1, a1',
    )
    expect(found?.detail).not.toContain('10.42.')
  })

  test('are not sent where they cannot be counted, and that is not fine', async () => {
    const { read, sh } = await cluster()
    await sh(
      's1',
      'touch /mnt/none; for pod in web-s1 web-a1 dns; do mount --bind /run/netns/$pod /mnt/none; umount /run/netns/$pod; done',
    )
    const now = await read()
    expect(now.datagrams.filter(({ arrivedBytes }) => arrivedBytes !== null)).toEqual([])
    // The namespace of the last pod.
    expect(await sh('s1', 'nsenter --net=/mnt/none grep ^Udp: /proc/net/snmp | tail -n 1')).toMatch(/^Udp: 0 0 /)
    expect(datagramsKept(now, now)).toMatchObject([{ detail: expect.stringContaining('were not tested') }])
  })

  test('are no longer counted after a while, if nobody asks for the count', async () => {
    const { nodes, sh } = await cluster()
    const sinks = [
      { netns: '/run/netns/web-s1', marks: Array.from({ length: 500 }, (_, at) => `${at}`.padEnd(16, 'x')) },
    ]
    const request = { token: 'ab', forMs: 500, isIpv6: false, sinks }
    const answer = await askProbe(nodes.get('s1'), 'expect-datagrams', request, { mode: 'read', timeoutMs: 10_000 })
    expect(answer.expecting).toEqual([sinks[0].netns])
    await expect.poll(() => sh('web-s1', 'nft list tables; ls /run')).not.toMatch(/cni.migrate/)
  })
})
