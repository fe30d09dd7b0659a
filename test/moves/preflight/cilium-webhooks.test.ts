import { expect, test } from 'vitest'
import { readObstacles } from '../../../src/cluster/pods/obstacles.ts'
import { foundInPlace } from '../../runbooks/spoiled.ts'
import { keepInventory, keptFacts } from '../../support/kept-facts.ts'

const service = { namespace: 'shop', name: 'guard' }
const newPods = { apiGroups: [''], operations: ['CREATE'], resources: ['pods'] }

/** A cluster whose API has this webhook. The pods of `shop` serve it. */
async function clusterWith(over: object) {
  const webhooks = [{ name: 'pods.example.org', clientConfig: { service }, rules: [newPods], ...over }]
  const list = async ({ kind }) =>
    kind === 'MutatingWebhookConfiguration' ? [{ metadata: { name: 'guard' }, webhooks }] : []
  const facts = { ...keptFacts(), obstacles: await readObstacles({ list }) }
  for (const pod of facts.kube.pods) pod.labels = { app: 'guard' }
  facts.kube.services.push({ ...service, type: 'ClusterIP', ports: [], selector: { app: 'guard' } })
  return facts
}
const told = (facts) => foundInPlace(facts, keepInventory).filter(({ id }) => id === 'webhooks-spare-cilium')
const unless = (key: string, value: string) => ({ matchExpressions: [{ key, operator: 'NotIn', values: [value] }] })

test.each([
  ['all pods', {}],
  ['everything', { rules: [{ apiGroups: ['*'], operations: ['*'], resources: ['*/*'] }] }],
  ['all but its own namespace', { namespaceSelector: unless('kubernetes.io/metadata.name', 'shop') }],
  ['all but the agents, and so for the operator', { objectSelector: unless('k8s-app', 'cilium') }],
  ['pods that meet a condition', { matchConditions: [{ name: 'c', expression: 'true' }] }],
])("a webhook for %s makes Cilium's pods depend on a pod", async (_, over) => {
  expect(told(await clusterWith(over))).toMatchObject([
    { level: 'blocks', detail: expect.stringMatching(/pods\.example\.org .* must admit Cilium's pods.*shop\/guard/) },
  ])
})

test.each([
  ['exempts kube-system, as advised', { namespaceSelector: unless('kubernetes.io/metadata.name', 'kube-system') }],
  ['is for pods that ask for it', { objectSelector: { matchLabels: { inject: 'true' } } }],
  ['is for deletions', { rules: [{ ...newPods, operations: ['DELETE'] }] }],
  ['is for evictions', { rules: [{ ...newPods, resources: ['pods/eviction'] }] }],
  ['may fail', { failurePolicy: 'Ignore' }],
  ['is outside the cluster', { clientConfig: { url: 'https://example.org' } }],
])('nothing is said of one that %s', async (_, over) => {
  expect(told(await clusterWith(over))).toEqual([])
})

test('nothing is said if its pods are on the host network', async () => {
  const facts = await clusterWith({})
  for (const pod of facts.kube.pods) pod.hostNetwork = true
  expect(told(facts)).toEqual([])
})

test('facts without its selectors neither block nor pass for fine', async () => {
  const facts = await clusterWith({})
  delete facts.obstacles.webhooks[0].newPods
  expect(told(facts)).toMatchObject([{ level: 'unknown', atWorst: 'warns' }])
})
