import { expect, test } from 'vitest'
import { ciliumValues, valuesText } from '../../../src/cluster/values/values.ts'
import { CLUSTER } from '../../../src/engine/model.ts'
import { inventoryWithoutSecrets, valuesWithoutSecrets } from '../../../src/model/facts/secrets.ts'
import { installSteps } from '../../../src/moves/install/steps.ts'
import { someFacts, someInventory } from '../../support/some-facts.ts'

const inventoryWith = (values = {}) => ({
  ...someInventory,
  cilium: { ...someInventory.cilium, version: '1.19.4', values },
})
const mine = { name: 'mine', image: 'busybox' }

/** The values that an older version set. */
function former(own: object, stage: 'beside' | 'enforcing') {
  const { defaultLBServiceIPAM, secretsNamespaceAnnotations, extraInitContainers, ...rest } = ciliumValues(
    inventoryWith(own),
    someFacts(),
    stage,
  )
  return { ...rest, bpf: { hostLegacyRouting: true }, ...own }
}

function installed(values: Record<string, unknown>) {
  const facts = someFacts()
  facts.kube.cilium.chart = { by: 'helm-chart-object', version: '1.19.4', values: valuesText(values) }
  return facts
}

const owns = [
  {},
  { defaultLBServiceIPAM: 'none', extraInitContainers: [mine], secretsNamespaceAnnotations: { a: 'b' } },
]

function policiesOn(own) {
  const change = { after: { values: valuesText(former(own, 'enforcing')) } }
  const begun = { toolVersion: '0.1.0', steps: [{ stepId: 'policies-on', tasks: [{ target: CLUSTER, change }] }] }
  return installSteps['policies-on'].body({ inventory: inventoryWith(own), policies: 'open', begun })
}

test.each(owns)('a run of an older version goes on without drift: %j', (own) => {
  const { operation } = policiesOn(own)
  const change = operation.diff(installed(former(own, 'beside')), CLUSTER)
  expect(operation.fingerprint(change)).toMatchObject({ version: '1.19.4' })
  const { before, after } = Object(operation.fingerprint(change))
  expect([before, after]).toEqual([former(own, 'beside'), former(own, 'enforcing')])
})

test.each(owns)('a cluster that an older version moved needs no change: %j', (own) => {
  expect(policiesOn(own).operation.diff(installed(former(own, 'enforcing')), CLUSTER)).toBeNull()
})

test("a node that joins later gets portmap, after the inventory's own init containers", () => {
  const { extraInitContainers } = ciliumValues(inventoryWith({ extraInitContainers: [mine] }), someFacts(), 'enforcing')
  const linking = expect.stringContaining('ln -s /var/lib/rancher/k3s/data/current/bin/portmap')
  expect(extraInitContainers).toMatchObject([
    mine,
    { image: 'quay.io/cilium/cilium:v1.19.4', command: ['sh', '-c', linking] },
  ])
})

test('helm does not wait for the namespace of secrets, and no safeguard is taken for a secret', () => {
  const values = ciliumValues(inventoryWithoutSecrets(inventoryWith()), someFacts(), 'enforcing')
  expect(values.secretsNamespaceAnnotations).toMatchObject({ 'helm.sh/resource-policy': 'keep' })
  expect(valuesWithoutSecrets(valuesText(values))).toBe(valuesText(values))
})
