import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test } from 'vitest'
import { journalFile, openJournal } from '../../../src/engine/journal.ts'
import { valueSets } from '../../../src/moves/stages/value-sets.ts'
import { withLastChange } from '../../../src/run/checking.ts'
import { seenFlows } from '../../../src/traffic/flows/flows.ts'
import { judgeFlows } from '../../../src/traffic/flows/states.ts'
import { readTraffic } from '../../../src/traffic/flows/watcher.ts'
import { flowCounts } from '../../../src/traffic/judge/flows.ts'
import { wanting } from '../../support/hosts.ts'
import { someFacts } from '../../support/some-facts.ts'
import { checked, flowFindings, only } from '../judge/kept.ts'
import { cluster, nowMs, recorded, table } from './shop.ts'

const [toOwn, toOther] = ['pod:shop/web at:192.168.77.11 6 9100', 'pod:shop/web at:192.168.77.12 6 9100']
const toDb = 'pod:shop/web at:10.42.1.5 6 5432'
/** Times are seconds on a clock that reads 1000 now. */
const answer = (flow: string, lastS: number) => `flow ${flow} - 1 0 400 ${lastS}\n`
const failed = (flow: string, why = 'No_answer', firstS = 900, lastS = 995) =>
  `flow ${flow} !${why} 0 0 ${firstS} ${lastS}\n`

const reject = '-A INPUT -j REJECT --reject-with icmp-host-prohibited'
const forPods = '-A INPUT -s 10.42.0.0/16 -j ACCEPT'

function server(name: string, rules: string[] = [], ports = [22, 9100]) {
  const node = cluster().nodes[name]
  const input = ['-A INPUT -m state --state RELATED,ESTABLISHED -j ACCEPT', ...rules].join('\n')
  node.netfilter.rulesets['ip-nft'] = `*filter\n:INPUT ACCEPT [0:0]\n${input}\nCOMMIT\n`
  node.network.tcpListeners = ports.map((port) => ({ address: '*', port }))
  node.network.udpPorts = ports
  return node
}

/** @param seen by s1. `onS2`: by the node of shop/db */
function judged(worked: string, seen: string[], { facts = cluster(), now = facts, onS2 = '', ...more } = {}) {
  const tables = [table('s1', [], seen.join('')), table('s2', [], `pod 10.42.1.5 shop/db-0 400 id ns\n${onS2}`)]
  const flows = seenFlows(tables, facts.kube)
  const traffic = { fromMs: nowMs - 600_000, untilMs: nowMs, flows, unwell: [], probed: [], crowded: [], leftOut: [] }
  const row = worked.endsWith(' 1 1') ? worked : `${worked} - 1 0`
  const { inventory } = wanting(null, facts)
  const context = { facts, inventory: { ...inventory, cilium: { ...inventory.cilium, move: { kind: 'in-place' } } } }
  return judgeFlows(context, valueSets, recorded([row], facts), now.kube, { ...traffic, ...more })
}
const states = (...given: Parameters<typeof judged>) => judged(...given).flows.map(({ state }) => state)
const findings = (...given: Parameters<typeof judged>) => flowFindings(judged(...given))

describe('a pod that calls its own node', () => {
  const lost = [answer(toOwn, 895), failed(toOwn)]

  test.each([
    [reject, 'No_answer'],
    ['-A INPUT -j DROP', 'No_answer'],
    ['-A INPUT -p tcp -j REJECT --reject-with tcp-reset', 'Reset'],
  ])('blocks, and names %s', (rule, why) => {
    expect(
      findings(toOwn, [answer(toOwn, 895), failed(toOwn, why)], { servers: [server('s1', [rule])] }),
    ).toMatchObject([
      {
        level: 'blocks',
        detail: expect.stringMatching(
          `^shop/web -> nodes:9100/tcp is dropped: s1 refuses the flow by the rule .*${rule}`,
        ),
        fix: expect.stringMatching(/-I INPUT -s 10.42.0.0\/16 -p tcp --dport \d+ -j ACCEPT/),
      },
    ])
  })

  const [open, closed] = [server('s1', [forPods, reject]), server('s1', [reject])]
  test.each([
    ['the first refusals', [answer(toOwn, 985), failed(toOwn, 'No_answer', 990)], closed, 'just-dropped'],
    ['answers on an old connection', [answer(toOwn, 1000), failed(toOwn)], closed, 'dropped'],
    ['answers of another node', [answer(toOther, 1000), failed(toOwn, 'No_answer', 500, 500)], closed, 'dropped'],
    ['a repair that is not understood', [answer(toOwn, 1000), failed(toOwn, 'No_answer', 500, 900)], closed, 'works'],
    ['the rule back', [answer(toOwn, 1000), failed(toOwn, 'No_answer', 950)], open, 'works'],
    ['no rule to name', lost, open, 'dropped'],
    ['a stopped server', [answer(toOwn, 895), failed(toOwn, 'Reset')], server('s1', [forPods, reject], [22]), 'works'],
    ['a server that is back', [answer(toOwn, 895), failed(toOwn, 'Reset')], open, 'works'],
    ['a stopped server behind the rule', lost, server('s1', [reject], [22]), 'works'],
    ['a node that was not read', lost, server('s2'), 'unanswered'],
  ])('with %s', (_, seen, node, state) => {
    expect(states(toOwn, seen, { servers: [node] })).toEqual([state])
  })

  test('names the rule also if only kube-router let the pod in before, but not if nothing did', () => {
    const reasonWith = (rules: string[]) => {
      const facts = cluster()
      facts.nodes.s1 = server('s1', [...rules, reject])
      return judged(toOwn, lost, { facts, servers: [closed] }).flows[0].reason
    }
    const ofKubeRouter =
      '-A INPUT -m comment --comment "KUBE-ROUTER rule to explicitly ACCEPT traffic that comply to network policies" -m mark --mark 0x20000/0x20000 -j ACCEPT'
    expect(reasonWith([ofKubeRouter])).toContain(reject)
    expect(reasonWith([])).toMatch(/^no answer/)
  })

  test('by UDP blocks only if a rule refuses it, and never if it had no answers', () => {
    const udp = toOwn.replace(' 6 ', ' 17 ')
    expect(states(udp, [failed(udp)], { servers: [closed] })).toEqual(['dropped'])
    expect(states(udp, [failed(udp)], { servers: [open] })).toEqual(['unanswered'])
    expect(states(toDb, [failed(udp)], { servers: [closed] })).toEqual(['not-seen'])
  })
})

describe('a pod that calls another node', () => {
  const seen = [answer(toOwn, 1000), failed(toOther)]
  const servers = [server('s2', [forPods, reject])]

  test("is refused with its own node's address", () => {
    expect(findings(toOther, seen, { servers })).toMatchObject([
      { level: 'blocks', fix: expect.stringMatching(/On s2: .*-s 192.168.77.11 -p tcp --dport 9100 -j ACCEPT/) },
    ])
  })

  test('only warns where it was refused before, while other nodes answer', () => {
    const facts = cluster()
    facts.nodes.s2 = servers[0]
    expect(states(toOwn, seen, { facts, servers })).toEqual(['partly-dropped'])
  })

  test('may be our probe', () => {
    const given = { servers: [server('s2')] }
    expect(states(toOwn, seen, given)).toEqual(['partly-dropped'])
    expect(states(toOwn, seen, { ...given, probed: [{ client: 'shop/web', port: 9100 }] })).toEqual(['works'])
  })
})

test('a server outside that is silent only warns', () => {
  const outside = 'pod:shop/web net:203.0.113.0/24 6 443'
  expect(findings(outside, [answer(outside, 800), failed(outside)])).toMatchObject([
    { level: 'warns', detail: expect.stringMatching(/gets no answer: .*not known whether the move is the cause/) },
  ])
  expect(states(outside, [answer(outside, 990), failed(outside, 'No_answer', 995)])).toEqual(['works'])
})

describe('a pod that calls a pod', () => {
  const changed = (change: (kube) => unknown) => {
    const now = cluster()
    change(now.kube)
    return { now }
  }
  test.each([
    ['runs', [], {}, 'dropped'],
    ['has closed its port since', [failed(toDb, 'Reset', 998, 998)], {}, 'not-seen'],
    ['was replaced', [], changed(({ pods }) => Object.assign(pods[1], { ip: '10.42.1.6' })), 'not-seen'],
    ['is on a node that is down', [], changed(({ nodes }) => Object.assign(nodes[1], { ready: false })), 'unanswered'],
  ])('that %s', (_, more, given, state) => {
    expect(states(toDb, [failed(toDb), ...more], given)).toEqual([state])
  })

  test("is reported by Cilium's drop, if there is one", () => {
    const onS2 = failed(toDb, 'Policy_denied')
    expect(judged(toDb, [failed(toDb)], { onS2 }).flows).toMatchObject([{ reason: 'Policy denied', remedy: null }])
  })

  test('is not hidden by a packet that another pod has forged', () => {
    expect(states(toDb, [failed(toDb), failed(toDb, 'Invalid_source_ip')])).toEqual(['dropped'])
  })

  test('blocks nothing once the owner has forbidden it', () => {
    expect(states(toDb, [failed(toDb)], { now: cluster([{ policyTypes: ['Ingress'] }]) })).toEqual(['not-seen'])
  })
})

test("only an answer after the run's last change shows that a flow works, and an earlier drop still counts", () => {
  const changed = { changedMs: nowMs - 100_000 }
  expect(states(toDb, [answer(toDb, 950)], changed)).toEqual(['works'])
  expect(states(toDb, [failed(toDb, 'Policy_denied', 500, 500)], changed)).toEqual(['dropped'])
  expect(flowCounts(judged(toDb, [answer(toDb, 850)], changed))).toBe(
    "0 of 1 recorded flows were seen working on Cilium in the 1 min 40 s since the run's last change; 1 not seen yet, 0 dropped",
  )
})

test('the last change is the end of the last task, not a later check', async () => {
  const dir = mkdtempSync(join(tmpdir(), 'flows-'))
  onTestFinished(() => rmSync(dir, { recursive: true }))
  const store = journalFile(join(dir, 'journal'))
  let atMs = nowMs
  const { journal } = await openJournal(store, { nowMs: () => atMs })
  const task = { taskId: 'switch_s1', stepId: 'switch', target: 's1' }
  for (const record of [
    { kind: 'intent', ...task, change: {}, undo: { how: 'switch back' } },
    { kind: 'done', ...task, intent: 0 },
    { kind: 'gate-passed', stepId: 'trial', findings: [] },
  ]) {
    atMs += 1000
    await journal.append(record)
  }
  expect(withLastChange(journal.entries, { traffic: {} }).traffic).toEqual({ changedMs: nowMs + 2000 })
})

test('only a node that did not accept a pod is asked for its rules', async () => {
  const printed = { s1: answer(toOwn, 990) + failed(toOther) + failed(toDb), s2: '' }
  const get = (name: string) => ({
    name,
    run: async () => ({
      kind: 'exited',
      code: 0,
      stdout: `clock 1000 2000 0\nrecord 400 1000 0 0\n${printed[name]}`,
      stderr: '',
    }),
  })
  const access = { nodes: { names: ['s1', 's2'], get }, kube: { list: async () => [] }, clock: { nowMs: () => nowMs } }
  const { servers } = await readTraffic(access, cluster().kube, {
    facts: cluster(),
    readNode: async (name) => server(name),
  })
  expect(servers).toMatchObject([{ name: 's2' }])
})

test.each([
  ['trial', 1],
  [undefined, 0],
])('with the values of the stage %s, a node whose agent was away gives %i remarks', async (stage, count) => {
  const run = async () => ({ kind: 'exited', code: 0, stdout: 'clock 1000 2000 0\nrecord 900 1000 56 0\n', stderr: '' })
  const nodes = { names: ['s1'], get: (name: string) => ({ name, run }) }
  const { kube } = cluster()
  const values = JSON.stringify({ podAnnotations: { 'cni-migrate.io/stage': stage } })
  const { leftOut } = await readTraffic(
    { nodes, kube: { list: async () => [] }, clock: { nowMs: () => nowMs } },
    { ...kube, cilium: { ...kube.cilium, chart: { values } } },
  )
  expect(leftOut).toEqual(Array(count).fill(expect.stringContaining('too busy to be read for 56 s')))
})

describe("a stranger with a node's address, whom a policy denies", () => {
  const kubelet = 'at:10.42.0.1 pod:shop/web 6 8080'
  const denied = (flow: string, firstS = 900) => failed(flow, 'Policy_denied', firstS, 1000)

  test.each([990, 900])('is not the kubelet (since %i)', (firstS) => {
    expect(states(kubelet, [answer(kubelet, 995), denied(kubelet, firstS)])).toEqual(['works'])
  })

  test('is no new drop at another port', () => {
    expect(states(kubelet, [answer(kubelet, 995), denied(kubelet.replace('8080', '81'))])).toEqual(['works'])
  })

  test('may be the node, if that gets no answers', () => {
    expect(states(kubelet, [answer(kubelet, 895), denied(kubelet)])).toEqual(['dropped'])
  })

  test('leaves no warning through another node, if it may be our probe', () => {
    const ofNode = 'at:10.42.0.1 at:10.42.1.5 6 5432'
    const facts = cluster([{ ingress: [{ from: [{ ipBlock: { cidr: '192.168.1.7/32' } }] }] }])
    const seen = (probed: object[]) =>
      states('net:192.168.1.0/24 at:10.42.1.5 6 5432 192.168.77.11:30432 1 1', [denied(ofNode)], { facts, probed })
    expect(seen([])).toEqual(['partly-dropped'])
    expect(seen([{ client: '-', port: 5432 }])).toEqual(['not-seen'])
  })
})

describe('a machine outside that stops answering', () => {
  const toLan = 'pod:shop/web net:10.77.0.0/24 6 8080'
  const lost = [answer(toLan, 895), `${failed(toLan)}host 10.77.0.1\n`]
  const name = 'shop/web -> 10.77.0.0/24:8080/tcp'
  const probe = (outcome: string, control?: string) => ({
    flow: name,
    from: 'shop/web-0',
    fromNode: 's1',
    to: 'address:10.77.0.1',
    address: '10.77.0.1',
    port: 8080,
    outcome,
    control,
  })
  function blockersWith(judgedFlows, exits) {
    const facts = only(someFacts())
    return checked(facts, { ...facts, judgedFlows, exits }).filter(({ level }) => level === 'blocks')
  }
  // Our own probes of that flow hide nothing.
  const probed = [{ client: 'shop/web', port: 8080 }]

  test.each([
    ['a node reaches it', [probe('timeout', 'ok')], 'dropped', 'blocks'],
    ['it is down for the nodes too', [probe('timeout', 'timeout')], 'unanswered', 'warns'],
    ['it could not be tried', [], 'unanswered', 'warns'],
    ['it answers the pod again', [probe('ok')], 'works', 'fine'],
  ])('if %s', (_, exits, state, level) => {
    expect(states(toLan, lost, { exits })).toEqual([state])
    expect(findings(toLan, lost, { exits })).toMatchObject([{ level }])
  })

  test('blocks although our probes try it too, and is named only once', () => {
    const exits = [probe('timeout', 'ok')]
    const flows = judged(toLan, lost, { exits, probed })
    expect(flows.flows).toMatchObject([
      { name, state: 'dropped', reason: '10.77.0.1 answers the nodes, and not the pod' },
    ])
    expect(blockersWith(flows, exits)).toMatchObject([{ id: 'flows-hold', detail: expect.stringContaining(name) }])
  })

  test.each([
    ['is unsure', probe('timeout', 'timeout')],
    ['gets an answer', probe('ok')],
  ])('a drop that Cilium has reported blocks although the probe %s', (_, exit) => {
    const flows = judged(toLan, lost, { exits: [probe('timeout', 'ok')] })
    Object.assign(flows.flows[0], { reason: 'Policy denied', remedy: null })
    expect(blockersWith(flows, [exit])).toMatchObject([
      { detail: expect.stringContaining('is dropped: Policy denied') },
    ])
  })
})
