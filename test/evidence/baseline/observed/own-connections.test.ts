import { describe, expect, test } from 'vitest'
import { evidenceSchema } from '../../../../src/evidence/baseline/evidence.ts'
import { compareWorkloads } from '../../../../src/evidence/baseline/observed/compare.ts'
import { partyFinder } from '../../../../src/evidence/baseline/observed/ends.ts'
import { changed, lifeOf, troublesOf } from '../../../../src/evidence/baseline/observed/pod-lives.ts'
import { withTraces } from '../../../../src/evidence/baseline/observed/traces.ts'
import { diagnose } from '../../../../src/evidence/diagnosis/diagnose.ts'
import { diagnosisText } from '../../../../src/report/diagnosis-text.ts'
import { changeText } from '../../../../src/report/failures-text.ts'
import { movedTo } from '../../../cluster/policies/shop.ts'
import { attempts, fromMs, nodeOf, pod, policy, refused } from '../../diagnosis/support/evidence.ts'
import { arriving, at, having, jobs, livesOf, nodes, opening, refusedOnS2, shop } from './some-traffic.ts'

const name = 'shop/cli -> shop/web:8080/tcp'
const found = (evidence: ReturnType<typeof shop>) =>
  diagnose(evidenceSchema.parse(evidence)).failures.map((one) => `${one.name} ${one.causes.join()}`.trim())
const text = (evidence: ReturnType<typeof shop>) =>
  diagnosisText(diagnose(evidence), { colour: false, width: 200 }).join('\n')
const silent = opening('silent')

test('the Jobs of a CronJob are one client, which is counted once although two nodes see it', () => {
  expect(text(jobs('refused')).split('\n').slice(0, 5)).toEqual([
    '1 connection that should work fails.',
    '',
    'shop/backup -> shop/web:8080/tcp',
    '  3 of 3 Jobs refused, through the Service shop/web. The policies allow it. kube-router on s2 refused the packets.',
    '  Cause 1: fresh-pods. The move to Cilium ends this.',
  ])
})

test.each([
  ['kube-router refuses a pod that is not new', refusedOnS2(opening('refused')), `${name} allowed-refused`],
  ['the next node never sees it', [silent], `${name} between-nodes`],
  ['the answer does not come back', [silent, arriving(silent, { outcome: 'unheard' })], `${name} between-nodes`],
  ['a firewall drops it', [silent, arriving(silent, { isPassedOn: false })], `${name} stopped-on-node`],
  ['nothing listens', [opening('reset'), arriving(opening('reset'))], `${name} wrong-port`],
  ['the server gets it and is silent, for no known cause', [silent, arriving(silent)], name],
  ['its data gets lost, for no known cause', [opening('stalled', { server: at.service, port: 80 })], name],
  [
    'the Service lacks the port',
    [opening('silent', { calledPort: 81, server: at.service, port: 81 })],
    'shop/cli -> service shop/web:81/tcp wrong-port',
  ],
])('a connection is shown if %s', (_, openings, wanted) => {
  expect(found(having(openings))).toEqual([wanted])
})

test('a server that restarts explains why its Service refused for a while', () => {
  const evidence = having([
    opening('answered'),
    opening('refused', { server: at.service, port: 80, isPassedOn: false }),
  ])
  evidence.observed.troubles = [{ workload: 'shop/web', isJob: false, failed: 0, restarts: 1, unready: 1 }]
  expect(found(evidence)).toEqual([`${name} server-down`])
})

test('a Service without pods is named', () => {
  const evidence = shop()
  evidence.facts.kube.services[0].selector = { app: 'typo' }
  const openings = [opening('refused', { server: at.service, port: 80, isPassedOn: false })]
  expect(found(having(openings, evidence))).toEqual(['shop/cli -> service shop/web:80/tcp service-without-pods'])
})

test('a client of the LAN is judged by its own address, and by the one that the node gave it', () => {
  const evidence = shop()
  evidence.facts.kube.policies.push(
    policy('shop', 'lan', { podSelector: {}, ingress: [{ from: [{ ipBlock: { cidr: '192.168.1.0/24' } }] }] }),
  )
  const toNodePort = { seenAs: at.tunnel, called: nodeOf(evidence, 's1').address, calledPort: 30080 }
  const from = (client: string) => having(refusedOnS2(opening('refused', { client, ...toNodePort })), evidence)
  expect(found(from('192.168.1.7'))).toEqual(['192.168.1.7 -> shop/web:8080/tcp masked-client'])
  expect(found(from('192.168.2.7'))).toEqual([])
})

test('what a policy means to refuse is one line, and nothing is wrong', () => {
  expect(text(having([opening('answered'), ...refusedOnS2(opening('refused', { client: at.stranger }))]))).toMatch(
    /^Nothing is wrong with the 5 connections .*\n\nStopped, as the policies say: edge\/probe-s1 -> shop\/web:8080\/tcp \(5\)$/,
  )
})

test('a policy that forbids DNS to a pod that asks is a problem', () => {
  const evidence = shop()
  const { policies, services } = evidence.facts.kube
  policies.push(policy('shop', 'closed', { podSelector: {}, policyTypes: ['Egress'] }))
  const ports = [{ protocol: 'UDP', port: 53, nodePort: null }]
  const dns = { namespace: 'kube-system', name: 'kube-dns', clusterIp: '10.43.0.10', selector: { app: 'coredns' } }
  services.push({ ...dns, type: 'ClusterIP', ports })
  const asked = { called: dns.clusterIp, calledPort: 53, server: '10.42.2.2', port: 53, protocol: 'udp' } as const
  expect(found(having([opening('refused', asked)], evidence))).toEqual([
    'shop/cli -> kube-system/coredns:53/udp dns-forbidden',
  ])
})

test('a Cilium that drops what an ipBlock allows is the cause, with its remedy', () => {
  const under = (mode: string) => {
    const evidence = shop()
    const { kube } = evidence.facts
    const egress = [{ to: [{ ipBlock: { cidr: '0.0.0.0/0' } }] }]
    kube.policies = [policy('shop', 'out', { podSelector: {}, policyTypes: ['Egress'], egress })]
    kube.cilium = movedTo('1.20.6', [mode], evidence.facts).kube.cilium
    for (const { k3s } of Object.values(evidence.facts.nodes)) k3s.flags['disable-network-policy'].value = 'true'
    return having([silent], { ...evidence, series: [] })
  }
  expect(found(under('nodes'))).toEqual([`${name} range-unmatched`])
  expect(text(under('nodes'))).toMatch(/To let shop\/out allow that, run migrate run --runbook after-update/)
  expect(found(under('pods')).join()).not.toContain('range-unmatched')
})

test('a single lost packet is no problem, but it is not nothing', () => {
  expect(text(having([opening('answered'), opening('late', { count: 1 })]))).toMatch(
    /none keeps failing\.\n\nLost single packets: shop\/cli/,
  )
})

test("probes, and a node's own calls to machines outside, are not the workloads' traffic", () => {
  const outside = { client: at.tunnel, called: '198.51.100.1', server: '198.51.100.1' }
  expect(having([opening('silent', { isProbe: true }), opening('silent', outside)]).observed?.connections).toEqual([])
})

test('a pair that is refused every time is named, also in a baseline of an earlier release', () => {
  const { observed: _, ...evidence } = shop()
  evidence.series[0].attempts = attempts(refused)
  expect(found(evidence)).toEqual([`${name} allowed-refused`])
  expect(diagnose(evidence).notMeasured).toEqual([expect.stringContaining('an earlier release')])
})

test('a probe whose packets the node never sees has failed inside its pod, unless the node has missed packets', () => {
  const evidence = shop()
  evidence.series[0].attempts = attempts(() => [1, 'unreachable'])
  const traced = (whole: string[]) => {
    const heard = { nodes, whole, openings: [], notMeasured: [] }
    const parties = partyFinder(evidence.facts, livesOf(evidence))
    return found({ ...evidence, series: withTraces(evidence.series, heard, parties, evidence.facts) })
  }
  expect(traced(nodes)).toEqual([`${name} process-specific`])
  expect(traced([])).toEqual([name])
})

describe('in a rollout', () => {
  const withWeb = (life: object, openings: ReturnType<typeof opening>[]) =>
    found(
      having(
        openings,
        shop(),
        livesOf(shop()).map((one) => (one.pod.name === 'web' ? { ...one, ...life } : one)),
      ),
    )
  const deleted = { endedMs: fromMs + 9_000, deletedMs: fromMs + 9_000 }
  const started = { bornMs: fromMs + 9_000, readyMs: fromMs + 11_000 }

  test('a pod that was deleted, or does not listen yet, is not blamed', () => {
    expect(withWeb(deleted, [silent])).toEqual([])
    expect(withWeb(started, [opening('reset')])).toEqual([])
  })

  test('a connection that the policies forbid is still listed', () => {
    const lives = livesOf(shop()).map((one) => (one.pod.name === 'web' ? { ...one, ...deleted } : one))
    const evidence = having([opening('refused', { client: at.stranger })], shop(), lives)
    expect(diagnose(evidence).forbidden).toMatchObject([{ by: 'client', failed: { refused: 5 } }])
  })

  test('what goes on failing is shown, and so is what kube-router refuses', () => {
    expect(withWeb(deleted, [{ ...silent, lastMs: fromMs + 55_000 }])).toHaveLength(1)
    expect(withWeb(started, [opening('reset', { lastMs: fromMs + 55_000 })])).toHaveLength(1)
    expect(withWeb(started, refusedOnS2(opening('refused')))).toEqual([`${name} fresh-pods`])
  })
})

test('Jobs that fail and containers that restart are counted, but no pod that is killed because it was deleted', () => {
  const after = (own: ReturnType<typeof pod>, change: object) =>
    changed(lifeOf(own, fromMs), { ...own, ...change }, false, fromMs + 1)
  const lives = [
    after(pod('a', 'backup-29000000-x7k2p', 's1', { owner: 'Job/backup-29000000' }), { phase: 'Failed' }),
    after(pod('a', 'app', 's1', { restarts: 7 }), { restarts: 9 }),
    after(pod('a', 'old', 's1'), { phase: 'Failed', terminating: true }),
    after(pod('a', 'earlier', 's1', { phase: 'Failed' }), {}),
  ]
  expect(troublesOf(lives)).toEqual([
    { workload: 'a/backup', isJob: true, failed: 1, restarts: 0, unready: 0 },
    { workload: 'a/app', isJob: false, failed: 0, restarts: 2, unready: 0 },
  ])
})

test.each([
  ['gone', jobs('refused'), jobs('answered'), '3 of 3 Jobs refused before, 0 of 3 now'],
  ['remains', jobs('refused'), jobs('refused'), '3 of 3 Jobs refused before, 3 of 3 Jobs refused now'],
  ['not-tried', jobs('refused'), shop(), '3 of 3 Jobs refused before, and not tried now. Watch for longer: --duration'],
  ['new', jobs('answered'), jobs('refused'), '0 of 3 Jobs failed before, 3 of 3 Jobs refused now'],
])('before and now: %s', (change, before, now, words) => {
  expect(compareWorkloads(before, now).map((one) => [one.change, changeText(one)])).toEqual([[change, words]])
})

test('a connection that still fails is not gone because a policy now forbids it, or because its probe works', () => {
  const [before, now] = [having([silent]), shop()]
  expect(compareWorkloads(before, now)).toMatchObject([{ change: 'not-tried' }])
  now.facts.kube.policies.pop()
  expect(compareWorkloads(before, having([silent], now))).toMatchObject([{ change: 'remains' }])
})
