/** What the end of the tunnel cuts is named, whichever stage ends it. */

import { expect, test } from 'vitest'
import { isBlocking } from '../../src/engine/model.ts'
import { cluster, withRules } from '../cluster/firewall/cluster.ts'
import { onCilium, onFlannel, wanting } from '../support/hosts.ts'
import { stagesFit, valuesFit } from '../support/stage-rules.ts'

const namesIn = (findings) => findings.filter(isBlocking).flatMap(({ accept = [] }) => accept)
const ofValues = (values, facts) => namesIn(valuesFit(wanting(values, facts)))
const ofStages = (values, facts) => namesIn(stagesFit(wanting(values, facts), facts))

const native = { routingMode: 'native', ipv4NativeRoutingCIDR: '10.42.0.0/16' }
const direct = { ...native, autoDirectNodeRoutes: true }
const bgp = { ...native, bgpControlPlane: { enabled: true } }

test.each([
  ['flannel', () => onFlannel()],
  ['Cilium', () => onCilium({})],
])('on %s, native routing blocks unless something writes the routes', (_, make) => {
  const withRoute = (...routes: string[]) => {
    const facts = structuredClone(make())
    Object.assign(facts.kube.cilium.config ?? {}, { 'cluster-pool-ipv4-cidr': '10.52.0.0/16' })
    for (const { network } of Object.values(facts.nodes)) network.routes.push(...routes)
    return facts
  }
  expect(ofValues(native, withRoute('10.42.0.0/16 via 10.42.0.9 dev cilium_host'))).toEqual(['pods-unrouted'])
  expect(ofValues(native, withRoute('10.0.0.0/8 dev tun0'))).toEqual(['pods-unrouted'])
  const toPods = ['10.42.0.0/16', '10.52.0.0/16'].map((range) => `${range} via 192.168.77.1 dev eth0`)
  expect(ofValues(native, withRoute(...toPods))).toEqual([])
  expect([ofValues(direct, make()), ofValues(bgp, make())]).toEqual([[], ['pods-unrouted']])
})

test('a cluster that routes like that already is not asked', () => {
  const values = { ...native, debug: { enabled: true } }
  expect(ofValues(values, onCilium({ ...native, autoDirectNodeRoutes: false }))).toEqual([])
})

test('with BGP too, a port that admits only nodes is lost to pods', () => {
  const facts = structuredClone(onCilium({}))
  facts.nodes.s1.network.links.find(({ name }) => name === 'eth0').addresses = ['192.168.77.11/24']
  facts.nodes.s1.network.tcpListeners = [{ address: '*', port: 9100 }]
  const guarded = withRules(facts, 'filter', '-A INPUT ! -s 192.168.77.0/24 -p tcp --dport 9100 -j DROP')
  expect(ofStages(bgp, guarded)).toContain('* -> nodes:9100/tcp')
})

test('a pod with routes of its own blocks the first plan, unless it is a client of a VPN', () => {
  const facts = cluster()
  const pod = facts.kube.pods.find(({ namespace }) => namespace === 'shop')
  const names = (values: object = direct) => ofStages(values, facts).filter((name) => name.startsWith('forwarded'))
  pod.managesNetwork = 'may-route'
  delete facts.nodes[pod.node].kernel.routingPods
  expect(names()).toEqual([])
  facts.nodes[pod.node].kernel.routingUnread = true
  expect(names()).toEqual(['forwarded-packets:shop/web'])
  facts.nodes[pod.node].kernel.routingPods = []
  expect(names()).toEqual([])
  facts.nodes[pod.node].kernel.routingPods = [pod.ip]
  expect([names(), names({})]).toEqual([['forwarded-packets:shop/web'], []])
  pod.vpnClient = true
  expect(names()).toEqual([])
})
