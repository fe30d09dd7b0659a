import { describe, expect, test } from 'vitest'
import { stringify } from 'yaml'
import { nodeProblems } from '../../../src/cluster/chart/node-rules.ts'
import { valuesAtEnd } from '../../../src/cluster/values/ends.ts'
import { valuesAfterMove } from '../../../src/cluster/values/ordinary.ts'
import { plan } from '../../../src/engine/planner.ts'
import { parseValuesFile } from '../../../src/inventory/values-file/parse.ts'
import { stagesOf } from '../../../src/moves/stages/stages.ts'
import { valueSets } from '../../../src/moves/stages/value-sets.ts'
import { runbookOfRun } from '../../../src/run/chosen-runbook.ts'
import { choose, planFrom } from '../../../src/run/planning.ts'
import { keepInventory, keptFacts } from '../../support/kept-facts.ts'
import { someFacts } from '../../support/some-facts.ts'

/** With one ARM board, and a domain of its own. */
function unusual(facts = structuredClone(someFacts())) {
  facts.kube.nodes[1].labels['kubernetes.io/arch'] = 'arm64'
  for (const { k3s } of Object.values(facts.nodes)) k3s.flags['cluster-domain'] = { value: 'lab.example', from: '/c' }
  return facts
}

const withRelay = { envoy: { enabled: false }, hubble: { relay: { enabled: true } } }
const fitted = { disableEnvoyVersionCheck: true, hubble: { peerService: { clusterDomain: 'lab.example' } } }

const given = (cilium: object) => ({ ...keepInventory, cilium: { ...keepInventory.cilium, ...cilium } })
const inFile = (values: object) => given({ wanted: parseValuesFile(Buffer.from(stringify(values)), 'v.yaml') })
const inInventory = (values: object) => given({ values })

function movedWith(values: object) {
  const facts = unusual(keptFacts())
  facts.kube.cilium.chart = { ...facts.kube.cilium.chart, values: stringify(values) }
  return facts
}

describe.each([
  ['a values file', inFile],
  ['the inventory', inInventory],
])('with the values in %s', (_, holding) => {
  const inventory = holding(withRelay)

  test("the relay gets K3s' domain, and no set of values on the way lets an agent start Envoy", () => {
    const context = { inventory, facts: unusual() }
    expect(valuesAtEnd(context)).toMatchObject(fitted)
    const sets = valueSets(context)
    expect(sets.length).toBeGreaterThan(1)
    for (const { values } of sets) expect(values.disableEnvoyVersionCheck).toBe(true)
  })

  test('a usual cluster gets neither', () => {
    expect(stringify(valuesAtEnd({ inventory, facts: someFacts() }))).not.toMatch(/EnvoyVersion|clusterDomain/)
  })

  test("the owner's own values win", () => {
    const own = {
      disableEnvoyVersionCheck: false,
      hubble: { relay: { enabled: true }, peerService: { clusterDomain: 'own' } },
    }
    expect(valuesAtEnd({ inventory: holding({ ...withRelay, ...own }), facts: unusual() })).toMatchObject(own)
  })

  test('a cluster that was moved with them, or by a release that set neither, has no stage left', () => {
    for (const facts of [unusual(), someFacts()])
      expect(stagesOf({ inventory, facts: movedWith(valuesAtEnd({ inventory, facts })) })).toEqual([])
  })

  test('a relay that is switched on later gets the domain', () => {
    const facts = movedWith(valuesAfterMove({ inventory: keepInventory, facts: unusual() }))
    expect(stagesOf({ inventory, facts }).at(-1).values).toMatchObject(fitted)
  })

  const methodAtEnd = (values, facts = someFacts()) =>
    valuesAtEnd({ inventory: holding(values), facts }).hubble?.tls?.auto?.method
  const relayFrom = (image) => ({ hubble: { relay: { enabled: true, image } } })

  test("a CronJob renews a new relay's certificates, also once the relay is off again", () => {
    const facts = movedWith(valuesAfterMove({ inventory: keepInventory, facts: unusual() }))
    expect(methodAtEnd(withRelay, facts)).toBe('cronJob')
    expect(methodAtEnd({ hubble: { enabled: true } }, facts)).toBeUndefined()
    expect(methodAtEnd({ hubble: { enabled: true } }, movedWith(valuesAtEnd({ inventory, facts })))).toBe('cronJob')
  })

  test("its Job tolerates the relay's taints", () => {
    const tolerations = [{ operator: 'Exists' }]
    const facts = movedWith(valuesAfterMove({ inventory: keepInventory, facts: unusual() }))
    const values = { hubble: { relay: { enabled: true, tolerations } } }
    expect(valuesAtEnd({ inventory: holding(values), facts }).certgen).toEqual({ tolerations })
  })

  test('where the CronJob is not added, the plan says when the certificates end', () => {
    const facts = movedWith(valuesAfterMove({ inventory: keepInventory, facts: unusual() }))
    const told = (values) =>
      nodeProblems({ facts, inventory }, valuesAtEnd({ inventory: holding(values), facts })).map(({ what }) => what)
    const image = { repository: 'mirror.example/relay' }
    const chosen = { hubble: { relay: { enabled: true }, tls: { auto: { method: 'helm' } } } }
    for (const values of [relayFrom(image), chosen]) expect(told(values)).toEqual([expect.stringMatching(/365 days/)])
    expect(told({ ...relayFrom(image), certgen: { image } })).toEqual([])
  })

  test('a run that was planned without them goes on without drift', async () => {
    const begun = await planFrom(someFacts(), inventory, await choose(inventory, undefined, {}))
    const again = plan(runbookOfRun(begun, inventory, undefined), {}, unusual(), begun)
    const ofCilium = ({ steps }) =>
      steps
        .filter(({ stepId }) => /^cilium-|-(values|strategy)$/.test(stepId))
        .map(({ tasks }) => tasks.map((one) => one.fingerprint))
    expect(stringify(ofCilium(begun))).toContain('relay')
    expect(ofCilium(again)).toEqual(ofCilium(begun))
  })
})

test('where the agent already crashes Envoy, the plan says what to write', () => {
  const facts = unusual()
  facts.nodes.a1.kernel.config.options.ARM64_VA_BITS_39 = 'y'
  const told = (values) => nodeProblems({ facts, inventory: keepInventory }, values)
  expect(told({ envoy: { enabled: false } })).toMatchObject([
    { level: 'warns', instead: 'write disableEnvoyVersionCheck: true' },
  ])
  expect(told({ envoy: { enabled: false }, disableEnvoyVersionCheck: true })).toEqual([])
  expect(told({ envoy: { enabled: false }, l7Proxy: false })).toEqual([])
})

test("src_valid_mark is named if the values start Cilium's Envoy", () => {
  const facts = unusual()
  facts.nodes.a1.kernel.sysctls['net.ipv4.conf.all.src_valid_mark'] = '1'
  const told = (values) => nodeProblems({ facts, inventory: keepInventory }, values)
  expect(told({ ingressController: { enabled: true } })).toMatchObject([
    { level: 'warns', path: 'ingressController.enabled', what: expect.stringMatching(/src_valid_mark is 1, as on a1/) },
  ])
  expect(told({ envoy: { enabled: false } })).toEqual([])
})
