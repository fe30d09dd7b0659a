import { describe, expect, test } from 'vitest'
import { judge, ofSort } from '../../../src/cluster/judge/judge.ts'
import { largePacketsCross } from '../../../src/cluster/judge/large-packets.ts'
import * as findings from '../../../src/cluster/judge/policy-findings.ts'
import type { AttemptClass } from '../../../src/cluster/probes/attempts.ts'
import { pair } from '../../../src/cluster/probes/pairs.ts'
import type { LargeResult } from '../../../src/cluster/probes/probe-state.ts'
import { isBlocking } from '../../../src/engine/model.ts'
import { tried } from '../../support/probe-state.ts'
import { someFacts } from '../../support/some-facts.ts'
import { addPod } from '../probes/some-paths.ts'

/** @param asked the pods whose DNS queries were answered before the move */
function judged(probed: object, asked: readonly string[] = []) {
  const before = structuredClone(someFacts())
  delete before.ways
  delete before.kube.cilium.rules
  before.reachability = asked.map((from) => ({ from, to: 'dns:kube-system/kube-dns', port: 53, outcome: 'ok' }))
  for (const from of asked) addPod(before, ...from.split('/'), 's1')
  const none = { policies: [], otherPolicies: 0, dns: [], hostPorts: [], direct: {}, large: [] }
  return judge(before, { ...before, probed: { ...none, ...probed } }, ['probed'])
}
const policiesEnforced = (policies, otherPolicies: number) =>
  findings.policiesEnforced(judged({ policies, otherPolicies }))
const dnsAnswered = (dns, asked: Set<string> | null) =>
  findings.dnsAnswered(ofSort(judged({ dns }, [...(asked ?? [])]), 'dns'))
const hostPortsLead = (probed, explain) => findings.hostPortsLead(ofSort(judged(probed), 'host-port'), explain)

describe('NetworkPolicies', () => {
  const allowed = tried('shop/cli', 'shop/web', true, ['ok'])
  const denied = tried('pay/cli', 'shop/web', false, ['timeout'])
  const levels = (...list: Parameters<typeof policiesEnforced>) => policiesEnforced(...list).map(({ level }) => level)

  test('are fine if allowed pairs connect and denied ones do not', () => {
    expect(policiesEnforced([allowed, denied], 0)).toEqual([
      expect.objectContaining({ level: 'fine', detail: '1 denied connections were tested, and all are blocked' }),
      expect.objectContaining({ level: 'fine', detail: '1 allowed connections were tested, and all work' }),
    ])
    expect(policiesEnforced([], 0)[0]?.detail).toBe('no policy denies any of the tested connections')
  })

  test('block if a denied pair connects or an allowed one does not, and the pair is named', () => {
    const [open, shut] = policiesEnforced(
      [
        tried('pay/cli', 'shop/web', false, ['ok', 'ok', 'ok']),
        tried('shop/cli', 'shop/web', true, ['timeout', 'timeout', 'timeout']),
        tried('shop/job', 'shop/web', true, ['ok']),
      ],
      0,
    )
    expect(open).toMatchObject({
      level: 'blocks',
      detail: expect.stringMatching(/^1 of 1 denied connections work.*pay\/cli -> shop\/web:8080/),
    })
    expect(shut).toMatchObject({
      level: 'blocks',
      detail: expect.stringMatching(
        /^1 of 2 allowed connections failed in 3 attempts: shop\/cli -> shop\/web:8080 \(timeout\)/,
      ),
    })
  })

  test('are fine if a failed attempt was not repeated', () => {
    expect(levels([tried('shop/cli', 'shop/web', true, ['timeout', 'ok'])], 0)).toEqual(['fine', 'fine'])
  })

  test('block if a forbidden pair connected once, and only warn of a handshake', () => {
    expect(levels([tried('pay/cli', 'shop/web', false, ['ok', 'timeout'])], 0)).toEqual(['blocks', 'fine'])
    const found = policiesEnforced([tried('pay/cli', 'shop/web', false, ['half-open'])], 0)
    expect(found.map(({ level }) => level)).toEqual(['fine', 'fine', 'warns'])
    expect(found[2].fix).toContain('cilium#48521')
  })

  test('warn if kube-router allowed a pair that Cilium denies', () => {
    const found = policiesEnforced([tried('pay/cli', 'shop/web', false, ['timeout'], true)], 0)
    expect(found[2]).toMatchObject({
      level: 'warns',
      detail: expect.stringMatching(/^1 connections were allowed under kube/),
    })
  })

  test("are judged where no policy of Cilium's own kinds has a say", () => {
    expect(levels([allowed, denied], 2)).toEqual(['fine', 'fine', 'unknown'])
    expect(policiesEnforced([allowed, denied], 2)[2]).toMatchObject({ atWorst: 'warns' })
  })

  test('are not judged by pairs that could not be tried', () => {
    expect(levels([tried('shop/cli', 'shop/web', true, ['no-netns'])], 0)).toEqual(['fine', 'fine'])
  })
})

describe('the cluster DNS', () => {
  const dns = 'dns:kube-system/kube-dns'
  const shop = tried('shop/cli', dns, true, ['ok'])

  test('is fine if it answers pods of every namespace', () => {
    expect(dnsAnswered([shop, tried('pay/cli', dns, true, ['ok'])], null)).toEqual([
      expect.objectContaining({
        level: 'fine',
        detail: '2 pods in 2 namespaces sent a DNS query, and all got an answer',
      }),
    ])
  })

  test('blocks if a namespace gets no answer although policies allow it', () => {
    const found = dnsAnswered([shop, tried('pay/cli', dns, true, ['timeout', 'timeout', 'timeout'])], null)
    expect(found).toHaveLength(1)
    expect(found[0]).toMatchObject({
      level: 'blocks',
      detail: '1 of 1 tested pods in pay got no DNS answer: pay/cli (timeout). No policy denies DNS',
    })
  })

  test('blocks if a policy denies it but it worked before, and otherwise warns', () => {
    const denied = [tried('pay/cli', dns, false, ['timeout'])]
    expect(dnsAnswered(denied, new Set(['pay/cli']))[0]).toMatchObject({
      level: 'blocks',
      detail: expect.stringMatching(/Egress policies in pay deny DNS under Cilium, and allowed it under kube-router$/),
    })
    expect(dnsAnswered(denied, new Set(['pay/other']))[0]?.level).toBe('warns')
    expect(dnsAnswered(denied, null)[0]?.level).toBe('warns')
  })

  test('names each pod of a namespace with its own cause', () => {
    const pods = ['open', 'lost', 'caged'].map((name) => tried(`pay/${name}`, dns, name === 'open', ['timeout']))
    expect(dnsAnswered(pods, new Set(['pay/open', 'pay/lost']))).toMatchObject([
      { level: 'blocks', detail: expect.stringMatching(/: pay\/open \(timeout\)\. No policy/) },
      { level: 'blocks', detail: expect.stringMatching(/: pay\/lost \(timeout\)\. .* under kube-router$/) },
      { level: 'warns', detail: expect.stringMatching(/: pay\/caged \(timeout\)\. .* deny DNS$/) },
    ])
  })

  test('is unknown if no pod could ask', () => {
    expect(dnsAnswered([], null)[0]?.level).toBe('unknown')
  })
})

describe('host ports', () => {
  const direct = pair('node:s1', 'edge/probe', 8080)
  const port = (outcome: AttemptClass, allowed = true) => ({
    ...tried('node:s1', 'host-port:s2', allowed, [outcome]),
    port: 9100,
    pod: 'edge/probe',
    direct,
  })
  const found = (outcome: AttemptClass, answers: boolean, allowed = true) =>
    hostPortsLead({ hostPorts: [port(outcome, allowed)], direct: { [direct.id]: answers } }, () => null)[0]

  test('block if they do not answer although the pod does', () => {
    expect(found('ok', true)).toMatchObject({
      level: 'fine',
      detail: '1 of 1 host ports were tested from another node: all answer',
    })
    expect(found('timeout', true)).toMatchObject({
      level: 'blocks',
      detail: expect.stringMatching(/^1 of 1 host ports do not answer.*s2:9100 of edge\/probe \(timeout from s1\)/),
    })
  })

  test('are unknown if the pod does not answer either, unless policies deny DNS', () => {
    expect(found('timeout', false)?.level).toBe('unknown')
    expect(found('timeout', false, false)?.level).toBe('fine')
  })

  test('are fine if there are none', () => {
    expect(hostPortsLead({ hostPorts: [], direct: {} }, () => null)[0]?.level).toBe('fine')
  })
})

describe('large packets', () => {
  const path = (fromNode: string, toNode: string, ...results: LargeResult[]) => ({
    fromNode,
    toNode,
    results: results.map((result) => ({ from: 'a/x', to: 'b/y', port: 80, result })),
  })

  test('block if no pair in a direction passes and one is stuck', () => {
    expect(largePacketsCross([path('s1', 's2', 'unknown', 'passed'), path('s2', 's1', 'stuck', 'passed')])).toEqual([
      expect.objectContaining({ level: 'fine', detail: '6000 bytes of TCP arrived in all 2 directions between nodes' }),
    ])
    expect(largePacketsCross([path('s1', 's2', 'passed'), path('s2', 's1', 'stuck', 'unknown')])[0]).toMatchObject({
      level: 'blocks',
      detail: expect.stringMatching(/^in 1 of 2 directions .*: s2 -> s1 \(a\/x -> b\/y:80\)/),
    })
  })

  test('are unknown if no pair connects', () => {
    expect(largePacketsCross([path('s1', 's2'), path('s2', 's1', 'unknown')])).toEqual([
      expect.objectContaining({
        level: 'unknown',
        detail: expect.stringMatching(/^large packets were not tested in 2 of 2 directions.*: s1 -> s2, s2 -> s1/),
      }),
    ])
  })

  test('are only a warning if other directions show that both nodes are fine', () => {
    const paths = [path('s1', 's2', 'passed'), path('s2', 's1', 'passed'), path('s1', 's3', 'passed'), path('s3', 's1')]
    expect(largePacketsCross([...paths, path('s3', 's2', 'passed')])).toMatchObject([
      {
        level: 'unknown',
        atWorst: 'warns',
        detail: expect.stringMatching(/^large packets were not tested in 1 of 5 .*: s3 -> s1$/),
      },
    ])
    expect(largePacketsCross(paths)[0]).not.toHaveProperty('atWorst')
  })

  test('are fine on a single node', () => {
    expect(largePacketsCross([])[0]?.level).toBe('fine')
  })
})

describe('DNS on flannel, when no pod has asked', () => {
  function foundWith(...others: object[]) {
    const facts = structuredClone(someFacts())
    facts.reachability = []
    facts.kube.pods = []
    facts.kube.services = [{ namespace: 'kube-system', name: 'kube-dns', selector: { app: 'coredns' }, ports: [] }]
    addPod(facts, 'kube-system', 'coredns', 's1')
    for (const [at, rest] of others.entries()) addPod(facts, 'shop', `web-${at}`, 's1', rest)
    return findings.dnsReached(facts).map((one) => [one.level, isBlocking(one)])
  }

  test('it is not known, and holds nothing up, if no pod could ask', () => {
    expect(foundWith({ hostNetwork: true }, { owner: 'Job/backup' })).toEqual([['unknown', false]])
  })

  test('it blocks while a pod that could ask does not run', () => {
    expect(foundWith({ phase: 'Pending' })).toEqual([['unknown', true]])
  })
})
