import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { exchange } from '../../bench/matrix/exchange.ts'
import { outcomeOf, outcomeText } from '../../bench/matrix/outcome.ts'
import { openNamespace, within } from './namespace.ts'

// A client, a router and a server, each in a network namespace. The router's link to the server has an MTU of 1450.
describe('the exchanges of the matrix', () => {
  let [client, router, server] = []
  const fileOf = ({ argv }) => argv[1].replace('--net=', '')
  const sh = ({ argv }, script) => within(argv, ['sh', '-ec', script])

  beforeEach(async () => {
    ;[client, router, server] = await Promise.all([openNamespace(), openNamespace(), openNamespace()])
    sh(router, 'sysctl -qw net.ipv4.ip_forward=1')
    for (const [end, net, mtu] of [
      [client, 1, 1500],
      [server, 2, 1450],
    ]) {
      sh(router, `ip link add to${net} mtu ${mtu} up type veth peer name eth0 mtu ${mtu} netns ${fileOf(end)}`)
      sh(router, `ip address add 10.0.${net}.1/24 dev to${net}`)
      sh(end, `ip link set lo up; ip link set eth0 up; ip address add 10.0.${net}.2/24 dev eth0`)
      sh(end, `ip route add default via 10.0.${net}.1`)
    }
  })
  afterEach(() => {
    for (const one of [client, router, server]) one.close()
  })

  let sourcePort = 40_000
  async function tried(...sent) {
    const places = {
      client: { namespace: fileOf(client), address: '10.0.1.2', ports: [] },
      server: { namespace: fileOf(server), address: '10.0.2.2', ports: [7800] },
    }
    const exchanges = sent.map(([protocol, requestBytes = 50, answerBytes = 50]) => {
      const aim = { from: 'client', address: '10.0.2.2', port: 7800, mark: 0 }
      return { ...aim, protocol, requestBytes, answerBytes, sourcePort: sourcePort++ }
    })
    const results = await exchange(places, exchanges, 1_500)
    return results.map((result) => outcomeText(outcomeOf([result], (address) => address)))
  }
  const [arrives, afterDiscovery] = ['arrives, seen from 10.0.1.2', 'arrives after MTU discovery, seen from 10.0.1.2']

  test('every protocol arrives, small, at the MTU and in fragments', async () => {
    const sent = ['TCP', 'UDP', 'ICMP'].flatMap((protocol) => [50, 1422, 4000].map((bytes) => [protocol, bytes, bytes]))
    expect(await tried(...sent)).toEqual(sent.map(() => arrives))
  })

  test('a member of a multicast group answers, unless a router stands between', async () => {
    const places = {
      client: { namespace: fileOf(client), address: '10.0.1.2', ports: [] },
      router: { namespace: fileOf(router), address: '10.0.2.1', ports: [] },
      server: { namespace: fileOf(server), address: '10.0.2.2', ports: [7800], group: '239.1.2.3' },
    }
    sh(router, 'ip route add 239.0.0.0/8 dev to2')
    const aim = { protocol: 'UDP', address: '239.1.2.3', port: 7800, mark: 0, requestBytes: 50, answerBytes: 50 }
    const sent = ['router', 'client'].map((from) => ({ ...aim, from, sourcePort: sourcePort++ }))
    const outcomes = (await exchange(places, sent, 500)).map((result) => outcomeText(outcomeOf([result], String)))
    expect(outcomes).toEqual(['arrives, seen from 10.0.2.1', 'lost'])
  })

  test('the source is the one that the server sees', async () => {
    sh(router, 'iptables -t nat -A POSTROUTING -j MASQUERADE')
    expect(await tried(['TCP'], ['UDP'], ['ICMP'])).toEqual(Array(3).fill('arrives, seen from 10.0.2.1'))
  })

  test("no exchange profits from the path's MTU that another has learnt", async () => {
    const sent = [
      ['UDP', 1472],
      ['UDP', 1472],
      ['ICMP', 1472],
      ['ICMP', 1472],
    ]
    expect(await tried(...sent)).toEqual(Array(4).fill(afterDiscovery))
    sh(router, 'iptables -A OUTPUT -p icmp -j DROP')
    expect(await tried(...sent)).toEqual(Array(4).fill('lost'))
  })

  test('a large answer is told from a large request', async () => {
    sh(router, 'ip route replace 10.0.1.0/24 dev to1 mtu lock 1300')
    expect(await tried(['UDP', 1400, 50], ['UDP', 50, 1400])).toEqual([arrives, afterDiscovery])
    sh(router, 'iptables -A OUTPUT -p icmp -j DROP')
    expect(await tried(['UDP', 1400, 50], ['UDP', 50, 1400])).toEqual([arrives, 'answer lost, seen from 10.0.1.2'])
  })

  test('one lost packet shows', async () => {
    for (const protocol of ['tcp', 'udp'])
      sh(router, `iptables -A FORWARD -p ${protocol} -m statistic --mode nth --every 1000 --packet 0 -j DROP`)
    expect(await tried(['TCP'], ['UDP'], ['UDP'])).toEqual([
      'arrives after a lost SYN, seen from 10.0.1.2',
      'lost',
      arrives,
    ])
  })

  test('a handshake without data is not lost, and a refusal is', async () => {
    sh(router, 'iptables -A FORWARD -p tcp --tcp-flags PSH PSH -j DROP; iptables -A FORWARD -p udp -j REJECT')
    expect(await tried(['TCP'], ['UDP'])).toEqual(['handshake only', 'lost'])
  })
})
