/** From the lines of Cilium's monitor, through the watcher on a node, to what holds up a commit. */

import { describe, expect, test } from 'vitest'
import { valueSets } from '../../../src/moves/stages/value-sets.ts'
import { judgeFlows } from '../../../src/traffic/flows/states.ts'
import { readTraffic, startWatcher } from '../../../src/traffic/flows/watcher.ts'
import { isDropped } from '../../../src/traffic/judge/flows.ts'
import { wanting } from '../../support/hosts.ts'
import { flowFindings } from '../judge/kept.ts'
import { cluster, planned } from './shop.ts'
import { denied, smallNode } from './small-node.ts'

const [web, vpn, guest] = ['10.42.0.5', '10.42.0.6', '10.42.0.7']
const interfaces = { vpn: 101, guest: 102 }

/** From `tail_handle_ipv4` in bpf_lxc.c: the identity and the interface are those of the pod that sent it. */
const forged = (sender: keyof typeof interfaces, packet: string) =>
  `xx drop (Invalid source ip) flow 0x0 to endpoint 0, ifindex ${interfaces[sender]}, file bpf_lxc.c:1720, , identity 4711->0: ${packet}`
const answer = `-> endpoint 1169 flow 0x9d35cd53 , identity 1->2 state reply ifindex lxc0 orig-ip ${vpn}: ${vpn}:99 -> ${web}:40000 tcp SYN, ACK`

async function inTrial(worked: string[], policies: object[] = []) {
  const shop = cluster(policies)
  shop.kube.pods.push({ ...shop.kube.pods[0], name: 'guest', ip: guest, labels: { app: 'guest' } })
  const facts = planned(
    worked.map((flow) => `${flow} - 1 0`),
    shop,
  )
  const { access, hear } = await smallNode(facts)
  await startWatcher(access, 's1', facts.kube, facts)
  /** A minute after these lines. */
  return async (lines: string[]) => {
    await hear([answer, ...lines])
    const traffic = await readTraffic(access, facts.kube)
    const judged = judgeFlows(wanting(null, facts), valueSets, facts.flows, facts.kube, {
      ...traffic,
      untilMs: traffic.untilMs + 60_000,
    })
    const findings = flowFindings(judged)
    return {
      broken: judged.flows.filter(isDropped).map(({ name }) => name),
      // The test stops the watcher to give it lines.
      leftOut: judged.leftOut.filter((why) => !why.includes('was off')),
      warnings: findings.filter(({ level }) => level === 'warns').map(({ detail }) => detail),
    }
  }
}

describe('in the trial', { timeout: 120_000 }, () => {
  test('a host that is rightly denied breaks no flow of its network, and an allowed one does', async () => {
    const only = [{ ipBlock: { cidr: '192.168.1.7/32' } }]
    const seenAfter = await inTrial(
      ['net:192.168.1.0/24 pod:shop/web 6 80', 'pod:shop/web net:192.168.1.0/24 17 53'],
      [
        {
          podSelector: { matchLabels: { app: 'web' } },
          ingress: [{ from: only, ports: [{ port: 80 }] }],
          egress: [{ to: only }],
        },
      ],
    )
    const withHost = (host: string) => [
      denied(`${host}:40000 -> ${web}:80 tcp SYN`),
      denied(`${web}:40000 -> ${host}:53 udp`),
    ]
    const unasked = denied(`192.168.1.7:53 -> ${web}:40000 udp`)
    expect(await seenAfter([...withHost('192.168.1.8'), unasked])).toEqual({ broken: [], leftOut: [], warnings: [] })
    expect((await seenAfter(withHost('192.168.1.7'))).broken).toEqual([
      '192.168.1.0/24 -> shop/web:80/tcp',
      'shop/web -> 192.168.1.0/24:53/udp',
    ])
  })

  test('a forged source breaks no flow, unless it comes from the pod that routes it', async () => {
    const seenAfter = await inTrial([
      'pod:shop/web pod:shop/vpn 6 80',
      'net:10.8.0.0/24:shop/vpn pod:shop/web 6 80',
      'pod:shop/web net:10.8.0.0/24:shop/vpn 6 80',
    ])
    const routed = [`10.8.0.77:40000 -> ${web}:80 tcp SYN`, `10.8.0.77:80 -> ${web}:40000 tcp SYN, ACK`]
    const ofPods = [`${web}:40000 -> ${vpn}:80 tcp SYN`, `${vpn}:80 -> ${web}:40000 tcp SYN, ACK`]
    const seen = await seenAfter([...routed, ...ofPods].map((packet) => forged('guest', packet)))
    expect(seen).toMatchObject({ broken: [], leftOut: [] })
    expect(seen.warnings).toEqual(Array(4).fill(expect.stringContaining('Invalid source ip')))
    expect((await seenAfter(routed.map((packet) => forged('vpn', packet)))).broken).toEqual([
      '10.8.0.0/24 -> shop/web:80/tcp',
      'shop/web -> 10.8.0.0/24:80/tcp',
    ])
  })

  test('thousands of forged sources, strangers and ports hold up nothing, and hide no true drop', async () => {
    const lan = [{ ipBlock: { cidr: '192.168.1.0/24' } }]
    // kube-router refuses them too. What it would allow holds the commit.
    const seenAfter = await inTrial(
      ['pod:shop/web pod:shop/vpn 6 80', 'net:192.168.1.0/24 pod:shop/web 6 80'],
      [
        { podSelector: { matchLabels: { app: 'web' } }, ingress: [{ from: lan, ports: [{ port: 80 }] }] },
        { podSelector: { matchLabels: { app: 'guest' } }, policyTypes: ['Egress'] },
      ],
    )
    const many = (line: (host: string, at: number) => string) =>
      Array.from({ length: 5000 }, (_, at) => line(`${at >> 8}.${at & 255}`, at))
    const seen = await seenAfter([
      ...many((host) => forged('guest', `10.42.${host}:40000 -> ${vpn}:80 tcp SYN`)),
      ...many((host) => forged('guest', `100.${host}.1:40000 -> ${web}:80 tcp SYN`)),
      ...many((host) => denied(`101.${host}.1:40000 -> ${web}:80 tcp SYN`)),
      // A packet to its own address never leaves a pod.
      ...many((host) => denied(`${guest}:40000 -> 10.42.${host}:80 tcp SYN`)).filter(
        (one) => !one.includes(`> ${guest}:`),
      ),
      ...many((_, at) => denied(`192.168.1.8:40000 -> ${web}:${1000 + at} tcp SYN`)),
    ])
    expect(seen).toMatchObject({ broken: [], leftOut: [] })
    expect(seen.warnings).toContainEqual(expect.stringContaining('s1 saw too many flows that are not in the baseline'))
    const lines = [denied(`${web}:40000 -> ${vpn}:80 tcp SYN`), denied(`192.168.1.7:40000 -> ${web}:80 tcp SYN`)]
    expect((await seenAfter(lines)).broken).toEqual([
      '192.168.1.0/24 -> shop/web:80/tcp',
      'shop/web -> shop/vpn:80/tcp',
    ])
  })

  test('drops of one flow from more addresses than its share are said to be missing, and displace no other', async () => {
    const seenAfter = await inTrial(['pod:shop/web at:10.42.1.5 6 5432', 'pod:shop/web pod:shop/vpn 6 80'])
    const scan = Array.from({ length: 2000 }, (_, at) =>
      denied(`${web}:40000 -> 10.42.${2 + (at >> 7)}.${2 + (at & 127)}:5432 tcp SYN`),
    )
    expect(await seenAfter([...scan, denied(`${web}:40000 -> ${vpn}:80 tcp SYN`)])).toMatchObject({
      broken: ['shop/web -> shop/vpn:80/tcp'],
      leftOut: [expect.stringContaining('than its table holds')],
    })
  })
})
