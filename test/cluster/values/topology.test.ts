import { expect, test } from 'vitest'
import { service, serviceFacts } from '../../../src/access/kube/objects.ts'
import { valuesAtEnd } from '../../../src/cluster/values/ends.ts'
import { servicesChooseAlike, serviceTopology } from '../../../src/cluster/values/topology.ts'
import { valueAt } from '../../../src/cluster/values/value-checks.ts'
import { ciliumValues } from '../../../src/cluster/values/values.ts'
import { isBlocking } from '../../../src/engine/model.ts'
import { parseValuesFile } from '../../../src/inventory/values-file/parse.ts'
import type { Facts } from '../../../src/model/facts/facts.ts'
import { stagesOf } from '../../../src/moves/stages/stages.ts'
import { follow } from '../../support/advice.ts'
import { homePlan } from '../../support/home-plan.ts'
import { onCilium, wanting } from '../../support/hosts.ts'
import { someFacts, someInventory } from '../../support/some-facts.ts'
import { stagesFit } from '../../support/stage-rules.ts'

const read = (annotations: object, spec: object) =>
  serviceFacts(service.parse({ metadata: { namespace: 'shop', name: 'near', annotations }, spec }))
const addService = ({ kube }: Facts) => void kube.services.push(read({}, { trafficDistribution: 'PreferClose' }))

test.each([
  [{}, { trafficDistribution: 'PreferClose' }, 'PreferClose'],
  [{ 'service.kubernetes.io/topology-mode': 'Auto' }, {}, 'Auto'],
  [{ 'service.kubernetes.io/topology-aware-hints': 'auto' }, {}, 'Auto'],
  [{ 'service.kubernetes.io/topology-mode': 'Disabled' }, {}, undefined],
  [{}, {}, undefined],
])('a Service with %j and %j prefers close pods: %s', (annotations, spec, expected) => {
  expect(read(annotations, spec).distribution).toBe(expected)
})

test.each([true, undefined])('from the trial to the last stage, serviceTopology is %s', (expected) => {
  const facts = someFacts()
  if (expected) addService(facts)
  const wanted = parseValuesFile(Buffer.from('kubeProxyReplacement: true'), 'values.yaml')
  const inventory = { ...someInventory, cilium: { ...someInventory.cilium, wanted } }
  const all = [
    ciliumValues(inventory, facts, 'trial'),
    valuesAtEnd({ inventory: someInventory, facts }),
    ...stagesOf({ inventory, facts }).map(({ values }) => values),
  ]
  expect(new Set(all.map((values) => valueAt(values, serviceTopology)))).toEqual(new Set([expected]))
})

test('the default move keeps the hints, and nothing blocks it', async () => {
  const plan = await homePlan(undefined, [], { spoil: addService })
  expect(plan.findings.filter(isBlocking)).toEqual([])
  expect(JSON.stringify(plan.steps)).toContain('serviceTopology: true')
})

test('PreferSameNode blocks the move before Cilium 1.20', async () => {
  const spoil = ({ kube }) => void kube.services.push(read({}, { trafficDistribution: 'PreferSameNode' }))
  const { findings } = await homePlan(undefined, [], { spoil, cilium: { version: '1.19.12' } })
  expect(findings.filter(isBlocking).map(({ accept }) => accept)).toEqual([['distribution-ends:shop/near']])
  const facts = someFacts()
  spoil(facts)
  expect(servicesChooseAlike.find(facts, { inventory: { cilium: { version: '1.20.0' } } })).toEqual([])
})

const atEndOfKubeProxy = (context) => stagesFit(context).filter(({ id }) => id === 'distribution-kept')

test('on a cluster that has moved, the end of kube-proxy blocks until Cilium follows the hints', () => {
  const context = wanting({ kubeProxyReplacement: true }, structuredClone(onCilium({})))
  expect(atEndOfKubeProxy(context)).toEqual([])
  addService(context.facts)
  const found = atEndOfKubeProxy(context)
  expect(found).toMatchObject([{ level: 'blocks', accept: ['distribution-ends:shop/near'] }])
  follow(found[0], context.facts, context.inventory)
  expect(atEndOfKubeProxy(context)).toEqual([])
})

test.each([
  ['on a cluster that has moved', onCilium({ loadBalancer: { serviceTopology: true } }), 1],
  ['but not a second time with the move', someFacts(), 0],
])('the end of kube-proxy names PreferSameNode before Cilium 1.20 %s', (_, given, count) => {
  const facts = structuredClone(given)
  facts.kube.services.push(read({}, { trafficDistribution: 'PreferSameNode' }))
  expect(atEndOfKubeProxy(wanting({ kubeProxyReplacement: true }, facts))).toHaveLength(count)
})
