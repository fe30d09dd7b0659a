import { readFileSync } from 'node:fs'
import { describe, expect, test } from 'vitest'
import { parse } from 'yaml'
import { policySpecSchema } from '../../../src/access/kube/policy-spec.ts'
import { series } from '../../../src/cluster/cilium/release-table.ts'
import { isBlocking } from '../../../src/engine/model.ts'
import { talkingPairs } from '../../../src/traffic/flows/talking.ts'
import { chooseTrafficPaths } from '../../../src/traffic/probes/traffic-paths.ts'
import { both } from '../../runbooks/spoiled.ts'
import { homePlan } from '../../support/home-plan.ts'

// In examples/home, web/db has an ingress policy, and web/shop has none.
const workload = (name: string) => ({ kind: 'workload', name })
const call = (name: string, more = {}) => ({
  ...{ client: workload(name), server: workload(name), service: name, via: 'cluster-ip', protocol: 'tcp', port: 8080 },
  ...{ masqueraded: true, answered: true, firstMs: 0, lastMs: 0, ...more },
})
const recorded =
  (flows: object[], more = {}) =>
  (facts) => {
    facts.flows = { fromMs: 0, untilMs: 1, goesOnUntilMs: null, cronJobs: {}, leftOut: [], flows, ...more }
  }
const callsItself = recorded([call('web/db')])
const db = ({ kube }) => kube.pods.find(({ labels }) => labels.app === 'db')
const labelled = (facts) => Object.assign(db(facts).labels, { host: 'a' })
const noBtf = ({ nodes }) => Object.assign(nodes.a1.kernel, { btf: false })
const guardShop = ({ kube }) => {
  const spec = policySpecSchema.parse({ podSelector: { matchLabels: { app: 'shop' } }, ingress: [{}] })
  kube.policies.push({ namespace: 'web', name: 'shop', spec })
}
const [replaced, gateways] = [{ kubeProxyReplacement: true }, { gatewayAPI: { enabled: true } }]

const found = async (spoil, cilium = {}, file?: object) => (await homePlan(file, [], { spoil, cilium })).findings
const faults = async (...given: Parameters<typeof found>) =>
  (await found(...given)).filter(({ id, level }) => id === 'cilium-known-faults' && level !== 'fine')
const blockers = async (...given: Parameters<typeof found>) => (await found(...given)).filter(isBlocking)

/** The inventory's `cilium` after the first remedy. */
function followed(fix: string) {
  const [, version] = /set cilium.version in the inventory to ([\d.]*\d)/.exec(fix) ?? []
  const [, values] = /write (socketLB: \{.*\}) under cilium.values/.exec(fix) ?? []
  return { ...(version && { version }), ...(values && { values: parse(values) }) }
}

describe('a pod that calls itself through a Service', () => {
  test.each([undefined, {}, replaced])('blocks, and the remedy leaves no blocker, with the file %j', async (file) => {
    const all = await blockers(callsItself, {}, file)
    expect(all).toMatchObject([{ accept: ['policy-skipped-once'], detail: expect.stringContaining('web/db') }])
    expect(Object.keys(followed(all[0].fix))).toEqual(['values'])
    expect(await blockers(callsItself, followed(all[0].fix), file)).toEqual([])
    expect(await faults(callsItself, followed(all[0].fix), file)).toEqual([])
  })

  test.each([
    ['1.19.6', 0],
    ['1.19.7', 1],
    ['1.20.6', 1],
    ['1.21.0', 0],
  ])('with %s, blockers: %i', async (version, count) => {
    expect(await blockers(callsItself, { version })).toHaveLength(count)
  })

  test.each([
    ['only the file has the value, so the trial lacks it', {}, { socketLB: { enabled: true } }],
    ['the stage services would add hostNamespaceOnly', { values: { socketLB: { enabled: true } } }, replaced],
    ['the chart adds it', { values: { socketLB: { enabled: true, hostNamespaceOnly: false } } }, gateways],
  ])('still blocks if %s', async (_, cilium, file) => {
    expect(await faults(callsItself, cilium, file)).toMatchObject([{ level: 'blocks' }])
  })

  test.each([
    ['gateways', callsItself, gateways],
    ['a kernel without BTF', both(callsItself, noBtf), undefined],
    ['a mesh', both(callsItself, (facts) => Object.assign(db(facts).labels, { 'linkerd.io/a': 'b' })), undefined],
  ])('with %s, the remedy is in the application', async (_, spoil, file) => {
    expect(await faults(spoil, {}, file)).toMatchObject([{ fix: expect.stringMatching(/^let the pod call localhost/) }])
  })

  const withReplica = (facts) =>
    facts.kube.pods.push({ ...db(facts), name: 'db-6c7cf8fb9f-zzzzz', ip: '10.42.1.99', labels: { app: 'replica' } })
  const atAddress = both(guardShop, recorded([call('web/shop', { via: 'external-address' })]))

  test.each([
    ['no flows', () => {}],
    ['a caller without an ingress policy', recorded([call('web/shop')])],
    ["another workload's call", recorded([call('web/db', { client: workload('web/shop') })])],
    ["a replica's call of its primary", both(withReplica, recorded([call('web/db', { masqueraded: false })]))],
    ['an address that kube-proxy serves', atAddress],
  ])('%s: one line names the fault', async (_, spoil) => {
    const [only, ...others] = await faults(spoil)
    expect([only.level, only.kind, only.fix, others]).toEqual(['warns', undefined, undefined, []])
    expect(only.detail).toMatch(/^.{1,90}cilium#48521.{1,25}$/)
  })

  test('without kube-proxy, a call of its external address blocks too', async () => {
    expect(await faults(atAddress, {}, replaced)).toMatchObject([{ level: 'blocks' }])
  })

  test('one of several pods behind the Service blocks, although it has met only the others so far', async () => {
    const spoil = both(guardShop, recorded([call('web/shop', { masqueraded: false })]))
    expect(await faults(spoil)).toMatchObject([{ level: 'blocks' }])
  })

  test('without ingress policies, the fault is a note', async () => {
    expect(await faults(({ kube }) => kube.policies.splice(0))).toMatchObject([{ kind: 'note' }])
  })

  test('no probe makes such a call from a pod with an ingress policy', () => {
    function toItself(spoil) {
      const facts = JSON.parse(readFileSync('examples/home/facts.json', 'utf8'))
      both(recorded([call('web/shop')]), spoil)(facts)
      facts.kube.pods = facts.kube.pods.filter(({ labels }) => labels.app === 'shop')
      const ofPods = chooseTrafficPaths(facts).filter(
        ({ from, service }) => from.includes('/') && service === 'web/shop',
      )
      return [ofPods.length > 0, talkingPairs(facts).length > 0]
    }
    expect([toItself(() => {}), toItself(guardShop)]).toEqual([
      [true, true],
      [false, false],
    ])
  })
})

describe('a label named host', () => {
  test.each([
    ['1.17.18', '1.20.6'],
    ['1.18.13', '1.18.18'],
    ['1.19.6', '1.19.12'],
    ['1.20.1', '1.20.6'],
  ])('blocks %s, and %s has no blocker', async (version, other) => {
    const all = await blockers(labelled, { version })
    expect(all).toMatchObject([{ accept: ['policies-ignored:web/db'] }])
    expect(followed(all[0].fix)).toEqual({ version: other })
    expect(await blockers(labelled, { version: other })).toEqual([])
  })

  test('counts on a CronJob between its runs, and not on the host network or with a prefix', async () => {
    const names = async (spoil) => (await faults(spoil, { version: '1.19.6' })).flatMap(({ accept }) => accept)
    expect(await names(recorded([], { cronJobs: { 'web/dump': { host: '' } } }))).toEqual(['policies-ignored:web/dump'])
    expect(await names(both(labelled, (facts) => Object.assign(db(facts), { hostNetwork: true })))).toEqual([])
    expect(await names((facts) => Object.assign(db(facts).labels, { 'example.org/host': 'a' }))).toEqual([])
  })
})

describe('advice to take another release', () => {
  const onKernel = (kernel: string) => (facts) => Object.assign(facts.nodes.a1.host, { kernel })

  test('names only the newest patch of a series', async () => {
    const spoil = both(labelled, noBtf, onKernel('7.2.1'))
    const all = await Promise.all(['1.18.2', '1.19.4', '1.20.1'].map((version) => found(spoil, { version }, replaced)))
    const named = all.flat().flatMap(({ fix = '' }) => followed(fix).version ?? [])
    expect(named.length).toBeGreaterThan(3)
    expect(series.map(({ newest }) => newest)).toEqual(expect.arrayContaining(named))
  })

  test('also closes the hole that the other release would open', async () => {
    const spoil = both(labelled, callsItself)
    const [{ fix }] = await blockers(spoil, { version: '1.19.6' })
    expect(followed(fix).version).toBe('1.19.12')
    expect(await blockers(spoil, followed(fix))).toEqual([])
  })

  test.each([
    ['BTF', 'kernel-btf', noBtf, '1.18.18'],
    ['Linux', 'kernel-version', onKernel('5.4.0'), '1.17.18'],
    ['Kubernetes', 'cilium-kubernetes-version', ({ kube }) => Object.assign(kube, { version: 'v1.32.1' }), '1.19.12'],
  ])('for %s, names none that needs other CRDs of the Gateway API', async (_, id, spoil, version) => {
    const advised = async (file) => followed((await found(spoil, {}, file)).find((one) => one.id === id && one.fix).fix)
    expect([await advised(replaced), await advised({ ...replaced, ...gateways })]).toEqual([{ version }, {}])
  })

  test('names none that ignores the policies of a workload', async () => {
    expect(await blockers(both(labelled, onKernel('5.4.0')))).toMatchObject([{ fix: 'update the kernel' }])
  })
})
