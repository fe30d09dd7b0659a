import { describe, expect, test } from 'vitest'
import { ciliumPolicy, ciliumRulesOf } from '../../../src/access/kube/cilium-policy.ts'
import { valueSets } from '../../../src/moves/stages/value-sets.ts'
import { flowsText } from '../../../src/report/flows-text.ts'
import { seenFlows } from '../../../src/traffic/flows/flows.ts'
import { judgeFlows } from '../../../src/traffic/flows/states.ts'
import { isDropped } from '../../../src/traffic/judge/flows.ts'
import { wanting } from '../../support/hosts.ts'
import { flowFindings } from '../judge/kept.ts'
import { cluster, nowMs, recorded, table } from './shop.ts'

const toDb = 'pod:shop/web at:10.42.1.5 6 5432'
const worked = `${toDb} - 1 0`
/** Times are seconds on a clock that reads 1000 now. */
const answer = (lastS: number, flow = toDb) => `flow ${flow} - 1 0 400 ${lastS}\n`
const drop = (firstS: number, lastS: number, flow = toDb) => `flow ${flow} !Policy_denied 0 0 ${firstS} ${lastS}\n`

function judged(
  before: string[],
  seen: string[],
  { facts = cluster(), now = facts, accept = [], unwell = [], probed = [], recording = {} } = {},
) {
  const tables = [table('s1', [], seen.join('')), table('s2', [], 'pod 10.42.1.5 shop/db-0 400 id ns\n')]
  const flows = seenFlows(tables, facts.kube)
  const inventory = { ...wanting(null, facts).inventory, accept }
  const traffic = { fromMs: nowMs - 600_000, untilMs: nowMs, flows, unwell, probed, crowded: [], leftOut: [] }
  return judgeFlows({ inventory, facts }, valueSets, { ...recorded(before, facts), ...recording }, now.kube, traffic)
}
const states = (...given: Parameters<typeof judged>) => judged(...given).flows.map(({ state }) => state)
const said = (...given: Parameters<typeof judged>) =>
  flowFindings(judged(...given)).map(({ level, detail }) => `${level}: ${detail}`)

test.each([
  ['nothing', [], 'not-seen'],
  ['an answer', [answer(500)], 'works'],
  ['one drop at night', [drop(500, 500)], 'dropped'],
  ['drops that go on', [drop(900, 1000)], 'dropped'],
  ['drops since a later stage', [answer(800), drop(805, 1000)], 'dropped'],
  ["a new pod's first packet", [answer(500), drop(995, 995)], 'just-dropped'],
  ['that, and its answer', [answer(1000), drop(995, 995)], 'works'],
  ["an old pod's last packet", [answer(800), drop(810, 810)], 'works'],
  ['drops beside answers', [answer(1000), drop(700, 990)], 'partly-dropped'],
  ['an answer after the repair', [answer(990), drop(500, 900)], 'works'],
])('a flow that worked, with %s', (_, seen, state) => {
  expect(states([worked], seen)).toEqual([state])
})

test('a drop blocks, with the pods that suffer, unless it was accepted', () => {
  const seen = [drop(900, 990), answer(990, 'pod:shop/web pod:shop/vpn 6 80')]
  const unwell = [{ workload: 'shop/web', text: 'web-1 has restarted' }]
  const text = 'shop/web -> shop/db:5432/tcp is dropped: Policy denied, last 10 s ago'
  expect(said([worked], seen, { unwell })).toEqual([`blocks: ${text}. web-1 has restarted`])
  expect(said([worked], seen, { accept: ['* -> shop/db:5432/tcp'] })).toEqual([
    `warns: ${text}. You accepted this loss`,
  ])
})

test('drops beside answers block while they last, unless new pods explain them', () => {
  const levels = (lastS: number, startedMs: number) => {
    const facts = cluster()
    for (const pod of facts.kube.pods) pod.startedMs = startedMs
    return said([worked], [answer(1000), drop(700, lastS)], { facts }).map((line) => line.split(':')[0])
  }
  const [old, recent] = [nowMs - 3_600_000, nowMs - 30_000]
  expect([levels(990, old), levels(960, old), levels(990, recent)]).toEqual([['blocks'], ['warns'], ['warns']])
})

const notByPolicy = drop(500, 990).replace('Policy_denied', 'No_tunnel')

test('what was refused before, or would be, is no finding. Another drop that the baseline missed only warns', () => {
  expect(states([`${toDb} - 0 0`], [notByPolicy])).toEqual([])
  expect(states([], [drop(500, 990)], { facts: cluster([{ policyTypes: ['Ingress'] }]) })).toEqual([])
  expect(said([], [notByPolicy])).toEqual([
    expect.stringMatching(/^warns: .*baseline does not show that this flow worked/),
  ])
})

describe('a flow that the recording lacks, and that policies drop', () => {
  const allowing = (cidr: string) => ({ facts: cluster([{ ingress: [{ from: [{ ipBlock: { cidr } }] }] }]) })
  const byRange = allowing('10.42.0.0/16')
  const name = 'shop/web -> shop/db:5432/tcp'

  test('blocks if kube-router would allow it, until it is accepted by its name', () => {
    const text = `${name} is dropped: Policy denied, although kube-router would allow it, last 10 s ago`
    expect(flowFindings(judged([], [drop(500, 990)], byRange))).toMatchObject([
      { level: 'blocks', detail: text, fix: expect.stringContaining(`"${name}"`) },
    ])
    expect(said([], [drop(500, 990)], { ...byRange, accept: [name] })).toEqual([
      `warns: ${text}. You accepted this loss`,
    ])
    expect(said([], [drop(500, 990)], allowing('10.9.0.0/16'))).not.toContainEqual(expect.stringContaining(name))
  })

  test.each([
    ['its server was down in the recording', [`${toDb} - 0 0`], [drop(500, 990)], ['dropped']],
    ['it was dropped just before the commit', [], [drop(995, 995)], ['just-dropped']],
    ['only some of its connections are dropped', [], [answer(1000), drop(700, 990)], ['partly-dropped']],
    ["it was a new pod's first packet", [], [answer(1000), drop(995, 995)], []],
    ['it was repaired', [], [answer(990), drop(500, 900)], []],
    ['its client is gone', [], [drop(500, 990, 'pod:shop/old at:10.42.1.5 6 5432')], ['new-drop']],
  ])('if %s', (_, before, seen, expected) => {
    expect(states(before, seen, byRange)).toEqual(expected)
  })

  test('is judged as kube-router sees it: a ping passes, and a NodePort of the own node leads to its pod', () => {
    const closed = { facts: cluster([{ policyTypes: ['Ingress'] }]) }
    expect(states([], [drop(500, 990, 'pod:shop/web at:10.42.1.5 1 0')], closed)).toEqual(['dropped'])

    const toPods = (app: string) => {
      const egress = [{ to: [{ podSelector: { matchLabels: { app } } }] }]
      const facts = cluster([{ podSelector: { matchLabels: { app: 'web' } }, policyTypes: ['Egress'], egress }])
      Object.assign(facts.kube.services[0], { selector: { app: 'db' } }).ports[0].targetPort = 5432
      return { facts }
    }
    const atNode = (address: string) => [drop(500, 990, `pod:shop/web at:${address} 6 30432`)]
    expect(states([], atNode('192.168.77.11'), toPods('db'))).toEqual(['dropped'])
    expect(states([], atNode('192.168.77.11'), toPods('vpn'))).toEqual([])
    expect(states([], atNode('192.168.77.12'), toPods('db'))).toEqual([])
  })

  test('does not count among the recorded flows', () => {
    expect(flowsText(judged([], [drop(500, 990)], byRange), 120, { drops: false })[0]).toMatch(/^No traffic/)
  })
})

test('a new drop blocks a run whose recording is on another machine, until it is accepted', () => {
  const levels = (options: object) => flowFindings(judged([], [notByPolicy], options)).map(({ level }) => level)
  const recording = { isElsewhere: true }
  expect(levels({})).toEqual(['warns'])
  expect(levels({ recording })).toEqual(['blocks'])
  expect(levels({ recording, accept: ['shop/web -> shop/db:5432/tcp'] })).not.toContain('blocks')
})

test('the rest of a datagram whose first fragment was lost is no new drop', () => {
  const fragment = drop(500, 990, 'pod:shop/web at:10.42.1.5 0 0').replace('Policy_denied', 'No_tunnel')
  expect(states([], [fragment])).toEqual(['new-drop'])
  expect(states([], [fragment.replace('No_tunnel', 'First_logical_datagram_fragment_not_found')])).toEqual([])
})

test('what slipped through while kube-router had no rules for a new pod has not worked', () => {
  expect(states([worked], [drop(500, 990)], { facts: cluster([{ policyTypes: ['Ingress'] }]) })).toEqual([])
})

test('a probe of ours is no new drop, and hides no flow that worked', () => {
  const probed = [{ client: 'shop/web', port: 5432 }]
  expect(states([], [drop(500, 990)], { probed })).toEqual([])
  expect(states([worked], [drop(500, 990)], { probed })).toEqual(['dropped'])
})

test('multicast is named without a drop, and other protocols although Cilium gives them no name', () => {
  const before = ['pod:shop/web group:239.1.2.3 17 7001 - 1 0', 'pod:shop/web at:10.42.1.5 50 0 - 1 0']
  expect(judged(before, [drop(500, 990, 'pod:shop/web at:10.42.1.5 0 0')]).flows).toMatchObject([
    { name: 'shop/web -> 239.1.2.3:7001/udp', state: 'dropped', remedy: expect.stringContaining('hostNetwork') },
    { name: 'shop/web -> shop/db/esp', state: 'dropped', remedy: expect.stringContaining('extended-ip-protocols') },
  ])
})

describe('a drop with the name of a flow that worked', () => {
  const [outside, ofNode] = ['net:192.168.1.0/24 at:10.42.1.5 6 5432', 'at:10.42.0.1 at:10.42.1.5 6 5432']
  const [direct, masqueraded] = [`${outside} - 1 0`, `${outside} 192.168.77.11:30432 1 1`]
  const allowing = (cidr: string, except = []) => cluster([{ ingress: [{ from: [{ ipBlock: { cidr, except } }] }] }])
  const state = (before: string, flow: string, why: string, facts = cluster()) =>
    states([before], [`flow ${flow} !${why} 0 0 500 500\n`], { facts })[0]
  const host = '192.168.1.7/32'

  test.each([
    ['the allowed host', direct, outside, `@${host}`, allowing(host), 'dropped'],
    ['its neighbour', direct, outside, '@0.0.0.0/0', allowing(host), 'not-seen'],
    ['an exception', direct, outside, `@${host}`, allowing('192.168.0.0/16', [host]), 'not-seen'],
    ['its neighbour', direct, outside, '@192.168.0.0/16', allowing('192.168.0.0/16', [host]), 'dropped'],
    ['a host that 0.11.3 did not place', direct, outside, '', allowing(host), 'dropped'],
    ['a host that once slipped through', direct, outside, '@0.0.0.0/0', allowing('10.9.0.0/16'), 'partly-dropped'],
    ['a host that got in as a node', masqueraded, outside, '@0.0.0.0/0', allowing('10.42.0.0/16'), 'dropped'],
    ['a node that was allowed', masqueraded, ofNode, '', allowing('10.42.0.0/16'), 'dropped'],
    ['a node that was not', masqueraded, ofNode, '', allowing(host), 'partly-dropped'],
    ['a node whose InternalIP alone was', masqueraded, ofNode, '', allowing('192.168.77.0/24'), 'partly-dropped'],
  ])('of %s (%#)', (_, before, flow, range, facts, expected) => {
    expect(state(before, flow, `Policy_denied${range}`, facts)).toBe(expected)
  })

  test.each([
    [host, 'partly-dropped'],
    ['10.9.0.0/16', 'dropped'],
  ])('where nothing enforced a policy that allows %s', (cidr, expected) => {
    const facts = allowing(cidr)
    for (const node of Object.values(facts.nodes)) node.netfilter.rulesets = {}
    expect(state(direct, outside, 'Policy_denied@0.0.0.0/0', facts)).toBe(expected)
  })

  test('of a packet that a stranger has spoilt only warns', () => {
    expect(state(direct, outside, 'TTL_exceeded@0.0.0.0/0')).toBe('partly-dropped')
    expect(state(worked, toDb, 'TTL_exceeded')).toBe('dropped')
  })

  test('with a forged source counts only from the pod that routes it, or may', () => {
    const from = (sender: string) => `net:10.8.0.0/24${sender} pod:shop/web 6 80`
    const forged = (before: string, sender: string, facts = cluster()) =>
      state(`${from(before)} - 1 0`, from(sender), 'Invalid_source_ip', facts)
    const suspected = cluster()
    suspected.kube.pods[2].managesNetwork = 'may-route'
    expect([forged(':shop/vpn', ':shop/vpn'), forged('', ':shop/vpn', suspected), forged('', '')]).toEqual(
      Array(3).fill('dropped'),
    )
    expect([
      forged(':shop/vpn', ':shop/db'),
      forged('', ':shop/vpn'),
      forged(':shop/vpn', ':-/-'),
      state(worked, toDb, 'Invalid_source_ip'),
    ]).toEqual(Array(4).fill('partly-dropped'))
  })
})

test('a workload that is gone loses nothing', () => {
  const gone = 'pod:shop/old at:10.42.1.5 6 5432'
  expect(states([`${gone} - 1 0`], [drop(500, 510, gone)])).toEqual([])
})

test('a monitor that reports nothing is not fine', () => {
  expect(said([worked], [])).toEqual([expect.stringMatching(/^unknown: .*no answer at all/)])
})

test('the summary says when a flow last ran', () => {
  const flows = judged([worked, 'pod:shop/report at:10.42.1.5 6 5432 - 1 0'], [answer(990)])
  expect(flowsText(flows, 120, { drops: true })).toEqual([
    '1 of 2 recorded flows were seen working on Cilium in 10 min; 1 not seen yet, 0 dropped',
    '  Not seen yet',
    '    shop/report -> shop/db:5432/tcp, last seen 1 min 40 s ago',
  ])
})

describe('a policy that the owner writes in the trial', () => {
  function onCilium(specs, spec?) {
    const facts = cluster(specs)
    const rules = ciliumRulesOf(ciliumPolicy.parse({ metadata: { namespace: 'shop', name: 'own' }, spec }))
    return { ...facts, kube: { ...facts.kube, cilium: { ...facts.kube.cilium, config: {}, rules } } }
  }
  const ofCilium = { endpointSelector: {}, ingress: [{}] }

  test.each([
    ['NetworkPolicy', onCilium([{ policyTypes: ['Ingress'] }])],
    ['CiliumNetworkPolicy', onCilium([], ofCilium)],
  ])('explains what policies drop, and nothing else: %s', (_kind, now) => {
    for (const seen of [drop(900, 990), drop(995, 995)]) {
      expect(said([worked], [seen], { now })[0]).toMatch(/^warns: .*After a change that you made/)
      expect(judged([worked], [seen], { now }).flows.some(isDropped)).toBe(false)
    }
    expect(said([worked], [drop(900, 990).replace('Policy_denied', 'No_tunnel')], { now })[0]).toMatch(/^blocks/)
  })

  test('explains a drop that the recording lacks too', () => {
    expect(said([], [drop(900, 990)], { now: onCilium([], ofCilium) })).toEqual([expect.stringMatching(/^warns/)])
  })

  test('does not excuse an old one that Cilium reads differently', () => {
    const byRange = [{ ingress: [{ from: [{ ipBlock: { cidr: '10.42.0.0/16' } }] }] }]
    const given = { facts: cluster(byRange), now: onCilium(byRange, ofCilium) }
    expect(said([worked], [drop(900, 990)], given)[0]).toMatch(/^blocks/)
  })
})

test('a flow that blocks is shown, however many others only warn', () => {
  const all = judged([worked], [answer(500)])
  const partly = { ...all.flows[0], state: 'partly-dropped', reason: 'Policy denied', droppedMs: nowMs }
  const flows = Array.from({ length: 30 }, (_, at) => ({ ...partly, name: `flow-${at}`, isLasting: at === 29 }))
  expect(flowFindings({ ...all, flows }).filter(({ level }) => level === 'blocks')).toHaveLength(1)
})
