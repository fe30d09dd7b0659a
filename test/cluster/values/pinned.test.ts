import { expect, test } from 'vitest'
import { stringify } from 'yaml'
import { bestRelease } from '../../../src/cluster/cilium/releases.ts'
import { btfNeededFor } from '../../../src/cluster/values/btf.ts'
import { masquerades, routesInBpf } from '../../../src/cluster/values/datapath.ts'
import { valuesAtEnd } from '../../../src/cluster/values/ends.ts'
import { withoutSafeguards } from '../../../src/cluster/values/safeguards.ts'
import { parseValuesFile } from '../../../src/inventory/values-file/parse.ts'
import { checkedValues } from '../../../src/moves/stages/as-run.ts'
import { stagesOf } from '../../../src/moves/stages/stages.ts'
import { valueSets } from '../../../src/moves/stages/value-sets.ts'
import { onCilium } from '../../support/hosts.ts'
import { keepInventory } from '../../support/kept-facts.ts'
import { someFacts, someInventory } from '../../support/some-facts.ts'

function moving(version: string, file?: object, inventory = keepInventory) {
  const wanted = file && parseValuesFile(Buffer.from(stringify(file)), 'values.yaml')
  return { facts: someFacts(), inventory: { ...inventory, cilium: { ...inventory.cilium, version, wanted } } }
}
const replaced = { kubeProxyReplacement: true }
const inBpf = { ...replaced, bpf: { masquerade: true } }
const ids = (context) => stagesOf(context).map(({ id }) => id)

test.each([
  ['in place', undefined, keepInventory],
  ['with restarts', undefined, someInventory],
  ['with a file that does not name them', replaced, keepInventory],
  [
    'with a file that has them empty',
    { ...replaced, bpf: { masquerade: null, hostLegacyRouting: null } },
    keepInventory,
  ],
])("no set of values gets 1.21's new defaults: %s", (_, file, inventory) => {
  const sets = valueSets(moving('1.21.0', file, inventory))
  expect(sets.length).toBeGreaterThan(1)
  for (const { values } of sets)
    expect(values).toMatchObject({
      bpf: { masquerade: false, hostLegacyRouting: true },
      k8sClusterNetworkPolicy: { enabled: false },
      cni: { checkHostPortConflict: false },
    })
})

test.each([undefined, replaced])(
  'an upgrade to 1.21 leaves the masquerading of an earlier move as it is: %j',
  (file) => {
    const sets = valueSets(moving('1.20.6', file))
    const upgraded = sets.map(({ values }) => checkedValues(moving('1.21.0'), values).asRun.bpf.masquerade)
    expect(new Set(upgraded)).toEqual(new Set([false]))
    expect(JSON.stringify(sets.map(({ values }) => values))).not.toMatch(
      /checkHostPortConflict|k8sClusterNetworkPolicy/,
    )
  },
)

test("the owner's values win", () => {
  const file = { ...inBpf, k8sClusterNetworkPolicy: { enabled: true } }
  expect(valuesAtEnd(moving('1.21.0', file))).toMatchObject(file)
})

test('with 1.21, eBPF host routing comes only when the values ask for it', () => {
  const asked = { ...replaced, bpf: { masquerade: true, hostLegacyRouting: false } }
  const upgraded = { ...moving('1.21.0', inBpf), facts: onCilium({}) }
  upgraded.facts.kube.cilium.chart.version = '1.21.0'
  const all = [moving('1.20.6', inBpf), moving('1.21.0', inBpf), moving('1.21.0', asked), upgraded].map(ids)
  expect(all.map((stages) => stages.includes('masquerading'))).toEqual([true, true, true, true])
  expect(all.map((stages) => stages.includes('host-routing'))).toEqual([true, false, true, false])
})

test.each([
  ['1.20.6', {}, false],
  ['1.21.0', {}, true],
  ['1.21.0', { upgradeCompatibility: '1.20' }, false],
])('checks know what the chart of %s makes of %j', (version, more, isOn) => {
  const asRun = (values) => checkedValues(moving(version), { ...values, ...more }).asRun
  expect([masquerades(asRun(replaced)), routesInBpf(asRun(inBpf))]).toEqual([isOn, !isOn])
})

test('a run that began without the value has no drift, and one whose owner has switched it on has', () => {
  const meaning = (more) => withoutSafeguards(stringify({ bpf: { enableTCX: false, ...more } }), [])
  expect(meaning({ masquerade: false })).toEqual(meaning({}))
  expect(meaning({ masquerade: true })).not.toEqual(meaning({}))
})

test('1.21 needs BTF with any values', () => {
  expect(['1.20.6', '1.21.0'].map((version) => btfNeededFor(version, {}) !== null)).toEqual([false, true])
})

test('a pre-release is not chosen, although only it is tested with that Kubernetes', () => {
  expect(bestRelease({ kubernetes: 'v1.37.4+k3s1', kernels: ['6.12.0'] })).toBe('1.20.6')
})
