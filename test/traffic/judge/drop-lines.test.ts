import { expect, test } from 'vitest'
import { policySpecSchema } from '../../../src/access/kube/policy-spec.ts'
import type { Facts } from '../../../src/model/facts/facts.ts'
import { dropLines } from '../../../src/traffic/judge/drop-lines.ts'
import { chooseDatagrams } from '../../../src/traffic/probes/choose-datagrams.ts'
import { parseDrops } from '../../../src/traffic/probes/drops.ts'
import { readExposedPorts } from '../../../src/traffic/probes/exposed-ports.ts'
import { chooseTrafficPaths } from '../../../src/traffic/probes/traffic-paths.ts'
import { defaultK3s, twoNodesWithUdp, withPaths } from '../probes/some-paths.ts'
import { datagramsKept, lostIn } from './kept.ts'

/** Traefik runs on s2. */
function withLocal(): Facts {
  const facts = defaultK3s()
  Object.assign(facts.kube.services[0] ?? {}, { localOnly: true, addresses: ['192.168.77.240'] })
  return facts
}

test('a Service with Local is tried from nodes with and without its pod, and never where it must not answer', async () => {
  const sourcesOf = (to: string) =>
    chooseTrafficPaths(withLocal()).flatMap((path) => (path.to === to ? [path.from] : []))
  expect(sourcesOf('node-port:s2')).toEqual([
    'node:s2',
    'shop/web-s2',
    'node:s3',
    'shop/web-s3',
    'node:s1',
    'shop/web-s1',
  ])
  expect(sourcesOf('node-port:a1')).toEqual(['node:a1', 'shop/web-a1'])
  expect(sourcesOf('load-balancer:192.168.77.240')).toEqual(['node:s1', 'shop/web-s1', 'node:s2', 'shop/web-s2'])
  const outside = await readExposedPorts(withLocal(), async () => 'open')
  expect(outside.filter(({ port }) => port === 30080).map(({ address }) => address)).toEqual(['192.168.77.12'])
})

const drop = (reason: string, packet: string) =>
  `xx drop (${reason}) flow 0x0 to endpoint 0, ifindex 7, file bpf_lxc.c:1650, , identity 4711->unknown: ${packet}\n`

test("only the drops of a lost path's own packets are named for it", () => {
  const before = withPaths(withLocal())
  const now = withPaths(
    withLocal(),
    ({ to, from }) => (to === 'node-port:s2' && from.includes('/')) || to === 'node:a1',
  )
  const ipOf = (name: string) => now.kube.pods.find((pod) => pod.name === name)?.ip
  const answer = `${ipOf('traefik')}:8080 -> ${ipOf('web-s2')}:40000`
  const said =
    drop('Policy denied', `${answer} tcp SYN, ACK`).repeat(2) +
    drop('Policy denied', `${ipOf('web-a1')}:1 -> ${ipOf('traefik')}:8080 tcp SYN`)
  const textWith = (text: string, unwatched = []) =>
    dropLines(lostIn(before, now), { drops: parseDrops('s2', text), unwatched }, now)
  expect(textWith(said)).toEqual([
    `On these paths, Cilium dropped packets on s2: Policy denied (2, such as ${answer}).`,
  ])
  expect(textWith(said.split('\n')[2])).toEqual([
    expect.stringMatching(/^Cilium reported no drop on these paths/),
    expect.stringMatching(/^Cilium dropped other packets, .* on s2: Policy denied \(1,/),
  ])
  expect(textWith('', ['a1'])).toEqual(['migrate could not read which packets Cilium dropped on a1.'])
})

test('a refusal without a drop may be that of Cilium, which reports none for a Service without a pod', () => {
  const address = '192.168.77.240'
  const path = {
    sort: 'north-south',
    should: 'answer',
    verdict: 'broken',
    from: 'shop/web-s1',
    to: `load-balancer:${address}`,
    what: 'x',
    address,
    port: 80,
  }
  const adviceOf = (outcome: string) =>
    dropLines([{ ...path, outcome }], { drops: [], unwatched: [] }, withLocal()).at(-1)
  expect(adviceOf('refused')).toContain('cilium-dbg service list')
  expect(adviceOf('timeout')).toContain('MTUs')
})

test('a fragment has no ports, and a reason may have brackets', () => {
  const reason = 'No tunnel/encapsulation endpoint (datapath BUG!)'
  expect(
    parseDrops(
      's1',
      drop(reason, '10.42.0.2 -> 10.42.1.2') + drop('Unsupported L3 protocol', 'fe80::1 -> ff02::2 icmp'),
    ),
  ).toEqual([
    {
      node: 's1',
      reason,
      source: { address: '10.42.0.2', port: null },
      destination: { address: '10.42.1.2', port: null },
    },
  ])
})

function withDatagrams(arriving: (id: string, bytes: number) => boolean, facts = twoNodesWithUdp()): Facts {
  const datagrams = chooseDatagrams(facts).map((one) => ({
    ...one,
    address: '10.42.1.2',
    arrivedBytes: one.sentBytes.filter((bytes) => arriving(one.id, bytes)),
  }))
  return { ...facts, datagrams }
}

test('datagrams that are lost between nodes fail a switch only if they arrived before, and policies allow them', () => {
  const levels = (before: Facts, now: Facts) => [
    datagramsKept(before, now).map(({ level }) => level),
    new Set(lostIn(before, now).map(({ id }) => id)).size,
  ]
  const whole = withDatagrams(() => true)
  const lossy = withDatagrams((id, bytes) => id !== 'node:s1 > pod on a1' || bytes < 4000)
  expect(levels(whole, lossy)).toEqual([['blocks'], 1])
  expect(levels(lossy, lossy)).toEqual([['unknown'], 0])
  expect(levels(twoNodesWithUdp(), lossy)).toEqual([['unknown'], 0])
  const closed = withDatagrams((id) => id !== 'node:s1 > pod on a1')
  expect(levels(whole, closed)).toEqual([['blocks'], 1])
  closed.kube.policies.push({
    namespace: 'shop',
    name: 'closed',
    spec: policySpecSchema.parse({ podSelector: {}, policyTypes: ['Ingress'] }),
  })
  expect(levels(whole, closed)).toEqual([['warns'], 0])
  expect(levels(closed, closed)).toEqual([['fine'], 0])
})

test('a Service gets no datagram if one of its pods could not count it', () => {
  const facts = twoNodesWithUdp()
  const kinds = () => chooseDatagrams(facts).map(({ kind }) => kind)
  expect(kinds()).toContain('node-port')
  facts.kube.pods.push({ ...facts.kube.pods[2], name: 'dns-on-host', hostNetwork: true })
  expect(kinds()).not.toContain('node-port')
})
