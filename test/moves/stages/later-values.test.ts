/** Values that harm only beside what a cluster has already. */

import { expect, test } from 'vitest'
import { policiesStayOn } from '../../../src/cluster/values/policies-off.ts'
import { checkOf, newSince } from '../../../src/model/steps/finding.ts'
import { onCilium, wanting } from '../../support/hosts.ts'
import { stagesFit } from '../../support/stage-rules.ts'

const namesIn = (findings) => findings.flatMap(({ accept = [] }) => accept)

test("a second switch that turns policies off opens Cilium's own", () => {
  const facts = { kube: { policies: [], cilium: { rules: [{ namespace: 'shop', name: 'db' }] } } }
  const [own, audited] = [{ k8sNetworkPolicy: { enabled: false } }, { policyAuditMode: true }]
  const names = (start, end) => namesIn(policiesStayOn(facts, start, end, String))
  expect(names(own, { ...own, ...audited })).toEqual(['policies-off'])
  expect([names(own, own), names(audited, { ...own, ...audited })]).toEqual([[], []])
})

test.each([
  ['bbr', {}, ['congestion-control:s1']],
  ['bbr', { bbr: true }, []],
  ['cubic', {}, []],
])('the bandwidth manager on a node with %s, and %j', (today, more, names) => {
  const facts = structuredClone(onCilium({}))
  facts.nodes.s1.kernel.sysctls['net.ipv4.tcp_congestion_control'] = today
  const found = stagesFit(wanting({ bandwidthManager: { enabled: true, ...more } }, facts), facts)
  expect(namesIn(found.filter(({ id }) => id === 'congestion-kept'))).toEqual(names)
})

test.each([
  ['cake', ['queue-replaced:s1']],
  ['fq_codel', []],
])('the bandwidth manager on a node whose queue is %s', (today, names) => {
  const facts = structuredClone(onCilium({}))
  facts.nodes.s1.kernel.sysctls['net.core.default_qdisc'] = today
  const found = stagesFit(wanting({ bandwidthManager: { enabled: true } }, facts), facts)
  expect(namesIn(found.filter(({ id }) => id === 'queue-kept'))).toEqual(names)
})

test('the bandwidth manager would replace a shaper only on a device of Cilium', () => {
  const namesWith = (name) => {
    const facts = structuredClone(onCilium({}))
    const { links } = facts.nodes.s1.network
    links.push({ name: 'veth1', kind: 'veth', up: true, mtu: 1450, master: null, vxlanPort: null, addresses: [] })
    links.find((link) => link.name === name).shaper = 'htb'
    const found = stagesFit(wanting({ bandwidthManager: { enabled: true } }, facts), facts)
    return namesIn(found.filter(({ id }) => id === 'queue-kept'))
  }
  expect([namesWith('eth0'), namesWith('veth1')]).toEqual([['queue-replaced:s1'], []])
})

test('a harm that one object suffers already does not hide that of another', () => {
  const harm = (...names: string[]) => checkOf('some', 'some').harms(names, 'lost', 'repair')
  expect(namesIn(newSince([harm('a')], [harm('a', 'b')]))).toContain('b')
  expect(newSince([harm('a', 'b')], [harm('a')])).toEqual([])
})
