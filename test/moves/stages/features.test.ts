import { expect, test } from 'vitest'
import { bandwidthLimit } from '../../../src/access/kube/facts.ts'
import type { Finding } from '../../../src/engine/model.ts'
import { bandwidthManagerFits, bandwidthSteps } from '../../../src/moves/stages/bandwidth.ts'
import { envoyEverywhere, nodesFitEnvoy } from '../../../src/moves/stages/envoy.ts'
import { onCilium } from '../../support/hosts.ts'
import { someFacts, someInventory } from '../../support/some-facts.ts'
import { foundBy } from '../../support/stage-rules.ts'

const wanting = (values, facts = someFacts()) => {
  const wanted = { file: 'values.yaml', values, lines: {}, release: {} }
  return { facts, inventory: { ...someInventory, cilium: { ...someInventory.cilium, wanted } } }
}
const said = (findings: readonly Finding[] = [], node = 's1') =>
  findings.filter(({ target }) => (target ?? node) === node).map(({ level, detail }) => `${level} ${detail}`)
const one = (pattern: RegExp) => [expect.stringMatching(pattern)]

function withKernel(options: object, queue?: string) {
  const facts = someFacts()
  const sysctls = queue === undefined ? {} : { 'net.core.default_qdisc': queue }
  Object.assign(facts.nodes.s1.kernel, { config: { file: '/proc/config.gz', options }, sysctls })
  return facts
}

test.each([
  [{ NET_SCHED: 'y', NET_SCH_FQ: 'm' }, 'fq_codel', {}, /^fine/],
  [{ NET_SCHED: 'y' }, 'fq_codel', {}, /^blocks the kernel lacks CONFIG_NET_SCH_FQ,/],
  [{ NET_SCHED: 'y', NET_SCH_FQ: 'm' }, 'fq_codel', { bbr: true }, /^blocks the kernel lacks CONFIG_TCP_CONG_BBR/],
  [{ NET_SCHED: 'y' }, undefined, {}, /^warns .*as in a container.*enforces no limit/],
  [{}, 'fq_codel', {}, /^unknown/],
])('the bandwidth manager on a kernel with %j and the queue %s', (options, queue, more, expected) => {
  const context = wanting({ bandwidthManager: { enabled: true, ...more } }, withKernel(options, queue))
  expect(said(foundBy(bandwidthManagerFits, context))).toEqual(one(expected))
})

test('values that switch the bandwidth manager off name the limits that end', () => {
  const facts = structuredClone(onCilium({ bandwidthManager: { enabled: true } }))
  const names = () =>
    foundBy(bandwidthManagerFits, wanting({ bandwidthManager: { enabled: false } }, facts)).flatMap(
      ({ accept }) => accept,
    )
  expect(names()).toEqual([])
  facts.kube.pods.find(({ namespace }) => namespace === 'shop').ownNetwork = bandwidthLimit
  expect(names()).toEqual(['bandwidth-limit:shop/web'])
})

test('a bandwidth manager that an agent has switched off does not pass for running', () => {
  const stage = { id: 'bandwidth', title: '', before: {}, values: {}, isTested: false }
  const { check } = bandwidthSteps['stage-paced'].body({ ...wanting({}), stage })
  const levels = ['fq', 'fq_codel', undefined].flatMap((queue) => said(check(withKernel({}, queue), {}, {})))
  expect(levels.map((line) => line.split(' ')[0])).toEqual(['fine', 'blocks', 'warns'])
})

test("Envoy needs the kernel's redirection", () => {
  const facts = withKernel({})
  expect(said(foundBy(nodesFitEnvoy, wanting({}, facts)))).toEqual(one(/^warns .*TPROXY/))
  const elsewhere = wanting({ bpf: { tproxy: true } }, facts)
  expect(said(foundBy(nodesFitEnvoy, elsewhere))).toEqual(one(/^fine/))
})

test("Envoy's stage waits for a ready pod on every node", () => {
  const facts = someFacts()
  const pods = facts.kube.nodes.map(({ name }) => ({
    ...facts.kube.pods[0],
    namespace: 'kube-system',
    name: `envoy-${name}`,
    node: name,
    labels: { 'k8s-app': 'cilium-envoy' },
    ready: true,
  }))
  const judged = (those, values = {}) =>
    said(envoyEverywhere({ ...facts, kube: { ...facts.kube, pods: those } }, values))
  const others = pods.filter(({ node }) => node !== 's1')
  const crashing = { ...pods.find(({ node }) => node === 's1'), ready: false, waiting: 'CrashLoopBackOff' }
  expect(judged(pods)).toEqual(one(/^fine/))
  expect(judged([...others, crashing])).toEqual(one(/^blocks envoy-s1 is not ready: CrashLoopBackOff/))
  expect(judged(others)).toEqual(one(/^blocks no pod of Envoy runs on s1/))
  expect(judged(others, { envoy: { nodeSelector: { a: 'b' } } })).toEqual(one(/^warns/))
  expect(judged([], { envoy: { nodeSelector: { a: 'b' } } })).toEqual(one(/^blocks/))
})
