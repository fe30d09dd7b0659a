import { describe, expect, test } from 'vitest'
import { isBlocking } from '../../../src/engine/model.ts'
import type { AttemptClass } from '../../../src/traffic/probes/attempts.ts'
import { pair } from '../../../src/traffic/probes/pairs.ts'
import { tried } from '../../support/probe-state.ts'
import { someFacts } from '../../support/some-facts.ts'
import { addPod } from '../probes/some-paths.ts'
import { checked, only } from './kept.ts'

/** @param asked the pods whose DNS queries were answered before the move */
function foundIn(probed: object, asked: readonly string[] = []) {
  const before = structuredClone(someFacts())
  delete before.ways
  delete before.kube.cilium.rules
  before.reachability = asked.map((from) => ({ from, to: 'dns:kube-system/kube-dns', port: 53, outcome: 'ok' }))
  for (const from of asked) addPod(before, ...from.split('/'), 's1')
  const none = { policies: [], otherPolicies: 0, dns: [], hostPorts: [], direct: {}, large: [] }
  return checked(before, { ...only(before), probed: { ...none, ...probed } }).filter(
    ({ id, detail }) => id !== 'ways-compared' && !detail.startsWith('it was not recorded'),
  )
}
const withoutDns = (probed: object) => foundIn(probed).filter(({ id }) => id !== 'dns')
const policiesEnforced = (policies, otherPolicies: number) => withoutDns({ policies, otherPolicies })
const dnsAnswered = (dns, asked: Set<string> | null) => foundIn({ dns }, [...(asked ?? [])])
const largePacketsCross = (large) => withoutDns({ large })

describe('NetworkPolicies', () => {
  const allowed = tried('shop/cli', 'shop/web', true, ['ok'])
  const denied = tried('pay/cli', 'shop/web', false, ['timeout'])
  const levels = (...list: Parameters<typeof policiesEnforced>) => policiesEnforced(...list).map(({ level }) => level)

  test('are fine if allowed pairs connect and denied ones do not', () => {
    expect(policiesEnforced([allowed, denied], 0)).toEqual([
      expect.objectContaining({ level: 'fine', detail: '1 denied connections were tested, and all are blocked' }),
      expect.objectContaining({ level: 'fine', detail: 'paths that were tested, and answer: 1' }),
    ])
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
      detail: expect.stringMatching(/forbidden connections work: pay\/cli -> shop\/web:8080/),
    })
    expect(shut).toMatchObject({
      level: 'blocks',
      detail: '1 path fails: shop/web:8080 (timeout from shop/cli)',
    })
  })

  test('are fine if a failed attempt was not repeated', () => {
    expect(levels([tried('shop/cli', 'shop/web', true, ['timeout', 'ok'])], 0)).toEqual(['fine'])
  })

  test('block if a forbidden pair connected once, or got a handshake that is not accepted', () => {
    expect(levels([tried('pay/cli', 'shop/web', false, ['ok', 'timeout'])], 0)).toEqual(['blocks'])
    const found = policiesEnforced([tried('pay/cli', 'shop/web', false, ['half-open'])], 0)
    expect(found.map(({ level }) => level)).toEqual(['fine', 'blocks'])
    expect(found[1].accept).toEqual(['policy-skipped-once'])
    expect(found[1].detail).toContain('cilium#48521')
  })

  test('warn if kube-router allowed a pair that Cilium denies', () => {
    const found = policiesEnforced([tried('pay/cli', 'shop/web', false, ['timeout'], true)], 0)
    expect(found[1]).toMatchObject({
      level: 'warns',
      detail: expect.stringMatching(/^1 connections were allowed under kube/),
    })
  })

  test("are judged where no policy of Cilium's own kinds has a say", () => {
    expect(levels([allowed, denied], 2)).toEqual(['unknown'])
    expect(policiesEnforced([allowed, denied], 2)[0]).toMatchObject({ atWorst: 'warns' })
  })

  test('are not judged by pairs that could not be tried', () => {
    expect(levels([tried('shop/cli', 'shop/web', true, ['no-netns'])], 0)).toEqual([])
  })
})

describe('the cluster DNS', () => {
  const dns = 'dns:kube-system/kube-dns'
  const shop = tried('shop/cli', dns, true, ['ok'])

  test('is fine if it answers pods of every namespace', () => {
    expect(dnsAnswered([shop, tried('pay/cli', dns, true, ['ok'])], null)).toEqual([
      expect.objectContaining({
        level: 'fine',
        detail: 'paths that were tested, and answer: 2',
      }),
    ])
  })

  test('blocks if a namespace gets no answer although policies allow it', () => {
    const found = dnsAnswered([shop, tried('pay/cli', dns, true, ['timeout', 'timeout', 'timeout'])], null)
    expect(found).toHaveLength(1)
    expect(found[0]).toMatchObject({
      level: 'blocks',
      detail: expect.stringMatching(/^1 path fails: .*kube-dns.* \(timeout from pay\/cli\)$/),
    })
  })

  test('only warns for a pod that reached nothing before the run either', () => {
    const levels = (outcomes: AttemptClass[]) => {
      const before = structuredClone(someFacts())
      addPod(before, 'pay', 'cli', 's1')
      before.reachability = outcomes.map((outcome, at) => ({
        from: 'pay/cli',
        to: `shop/web-${at}`,
        port: 80,
        outcome,
      }))
      const probed = { policies: [], otherPolicies: 0, hostPorts: [], direct: {}, large: [] }
      const now = { ...only(before), probed: { ...probed, dns: [tried('pay/cli', dns, true, ['unreachable'])] } }
      return checked(before, now).flatMap(({ level, detail }) => (detail.includes('pay/cli') ? level : []))
    }
    expect([levels(['unreachable', 'unreachable']), levels(['unreachable', 'ok'])]).toEqual([['warns'], ['blocks']])
  })

  test('blocks if a policy denies it but it worked before, and otherwise warns', () => {
    const denied = [tried('pay/cli', dns, false, ['timeout'])]
    expect(dnsAnswered(denied, new Set(['pay/cli']))[0]).toMatchObject({
      level: 'blocks',
      detail: expect.stringMatching(/^Egress policies in pay deny DNS under Cilium, and allowed it under kube-router/),
    })
    expect(dnsAnswered(denied, new Set(['pay/other']))[0]?.level).toBe('warns')
    expect(dnsAnswered(denied, null)[0]?.level).toBe('warns')
  })

  test('names each pod of a namespace with its own cause', () => {
    const pods = ['open', 'lost', 'caged'].map((name) => tried(`pay/${name}`, dns, name === 'open', ['timeout']))
    expect(dnsAnswered(pods, new Set(['pay/open', 'pay/lost']))).toMatchObject([
      { level: 'blocks', detail: expect.stringMatching(/ under kube-router\. .*\(timeout from pay\/lost\)$/) },
      { level: 'blocks', detail: expect.stringMatching(/^1 path fails: .*\(timeout from pay\/open\)$/) },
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
    withoutDns({ hostPorts: [port(outcome, allowed)], direct: { [direct.id]: answers } })[0]

  test('block if they do not answer although the pod does', () => {
    expect(found('ok', true)).toMatchObject({
      level: 'fine',
      detail: 'paths that were tested, and answer: 1',
    })
    expect(found('timeout', true)).toMatchObject({
      level: 'blocks',
      detail: expect.stringMatching(/1 path fails: host port s2:9100 of edge\/probe \(timeout from s1\)/),
    })
  })

  test('are unknown if the pod does not answer either, unless policies deny that', () => {
    expect(found('timeout', false)?.level).toBe('unknown')
    expect(found('timeout', false, false)).toBeUndefined()
  })
})

describe('large packets', () => {
  const path = (fromNode: string, toNode: string, ...results: string[]) => ({
    fromNode,
    toNode,
    results: results.map((result) => ({ from: 'a/x', to: 'b/y', port: 80, result })),
  })

  test('block if no pair in a direction passes and one is stuck', () => {
    expect(largePacketsCross([path('s1', 's2', 'unknown', 'passed'), path('s2', 's1', 'stuck', 'passed')])).toEqual([
      expect.objectContaining({ level: 'fine', detail: 'paths that were tested, and answer: 2' }),
    ])
    expect(largePacketsCross([path('s1', 's2', 'passed'), path('s2', 's1', 'stuck', 'unknown')])[0]).toMatchObject({
      level: 'blocks',
      detail: expect.stringContaining('large packets to s1 (lost from s2)'),
    })
  })

  test('are unknown if no pair connects', () => {
    expect(largePacketsCross([path('s1', 's2'), path('s2', 's1', 'unknown')])).toEqual([
      expect.objectContaining({
        level: 'unknown',
        detail: expect.stringMatching(/^some paths were not tested.*: large packets to s2 \(from s1\) and 1 more$/),
      }),
    ])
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
    return checked(undefined, only(facts, 'reachability'), true)
      .filter(({ id }) => id === 'dns')
      .map((one) => [one.level, isBlocking(one)])
  }

  test('it is not known, and holds nothing up, if no pod could ask', () => {
    expect(foundWith({ hostNetwork: true }, { owner: 'Job/backup' })).toEqual([['unknown', false]])
  })

  test('it blocks while a pod that could ask does not run', () => {
    expect(foundWith({ phase: 'Pending' })).toEqual([['unknown', true]])
  })
})
