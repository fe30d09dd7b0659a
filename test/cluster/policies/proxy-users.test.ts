import { expect, test } from 'vitest'
import { ciliumPolicy, ciliumRulesOf } from '../../../src/access/kube/cilium-policy.ts'
import { nodeProblems } from '../../../src/cluster/chart/node-rules.ts'
import { kernelOptions } from '../../../src/moves/preflight/kernel-checks.ts'
import { nodesFitEnvoy } from '../../../src/moves/stages/envoy.ts'
import { onCilium } from '../../support/hosts.ts'
import { someFacts, someInventory } from '../../support/some-facts.ts'
import { foundBy, valuesFit } from '../../support/stage-rules.ts'
import { contextWith } from '../chart/context.ts'

const name = ['proxy-unreachable:shop/own']

test.each([
  [{ http: [{ method: 'GET' }] }, 'a1', name, name],
  [{ dns: [{ matchPattern: '*' }] }, 'a1', name, []],
  [{ http: [] }, 'a1', [], []],
  [undefined, 'a1', [], []],
  [{ http: [{}] }, 's1', [], []],
])('no proxy gets packets on a1, and a policy has the rules %j for a pod on %s', (rules, node, lost, lostWithEnvoy) => {
  const facts = someFacts()
  const spec = { endpointSelector: {}, egress: [{ toPorts: [{ ports: [{ port: '53' }], rules }] }] }
  facts.kube.cilium.rules = ciliumRulesOf(ciliumPolicy.parse({ metadata: { namespace: 'shop', name: 'own' }, spec }))
  facts.kube.pods = [{ ...facts.kube.pods[0], namespace: 'shop', hostNetwork: false, phase: 'Running', node }]
  const context = { facts, inventory: someInventory }
  const namesIn = (found) => found.flatMap(({ accept, names }) => accept ?? names ?? [])

  facts.kube.nodes.find((one) => one.name === 's1').labels.envoy = 'yes'
  expect(namesIn(nodeProblems(context, { envoy: { nodeSelector: { envoy: 'yes' } } }))).toEqual(lostWithEnvoy)

  facts.nodes.a1.kernel.sysctls['net.ipv4.conf.all.src_valid_mark'] = '1'
  expect(namesIn(nodeProblems(context, {}))).toEqual(lost)
  expect(namesIn(nodeProblems(context, { l7Proxy: false }))).toEqual(rules?.dns || rules?.http?.length ? name : [])

  delete facts.nodes.a1.kernel.config.options.NETFILTER_XT_TARGET_TPROXY
  expect(namesIn(kernelOptions(facts, true))).toEqual(lost)
  expect(namesIn(foundBy(nodesFitEnvoy, context))).toEqual(lost)
  facts.kube.cilium.config = { 'enable-l7-proxy': 'true' }
  expect(namesIn(kernelOptions(facts, true))).toEqual([])
})

const envoyOff = (nodes: string) =>
  `envoy: {affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchFields: [{key: metadata.name, operator: NotIn, values: [${nodes}]}]}]}}}}`

test.each([
  ['', '', false],
  ['', 'l7Proxy: false', true],
  ['', envoyOff('a1'), true],
  [envoyOff('a1'), envoyOff('a1'), false],
  [envoyOff('a1'), envoyOff('a1, s1'), true],
])('a gateway runs with %j, and would get %j', (installed, wanted, isCut) => {
  const [facts, gateways] = [onCilium(someFacts()), 'gatewayAPI: {enabled: true}\n']
  facts.kube.cilium.chart.values = gateways + installed
  facts.kube.services.push({ ...facts.kube.services[0], namespace: 'shop', name: 'cilium-gateway-web' })
  const found = valuesFit(contextWith(gateways + wanted, {}, facts)).flatMap(({ accept }) => accept ?? [])
  expect(found).toEqual(isCut ? ['gateway-unreachable:shop/cilium-gateway-web'] : [])
})
