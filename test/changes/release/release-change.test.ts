import { expect, test } from 'vitest'
import { parse } from 'yaml'
import { releaseChange } from '../../../src/changes/release/release-change.ts'
import { withCilium } from '../../../src/cluster/cilium/predicted.ts'
import { someFacts, someInventory } from '../../support/some-facts.ts'

function after(values: string, wanted: 'repaired' | 'services', hasKubeProxy: boolean) {
  const facts = withCilium(someFacts(), { chart: { by: 'helm', version: '1.18.2', values } })
  if (!hasKubeProxy)
    for (const { k3s } of Object.values(facts.nodes)) k3s.flags['disable-kube-proxy'] = { value: 'true', from: 'unit' }
  return parse(releaseChange({ inventory: someInventory, facts }, wanted).after)
}

test('a repair writes kubeProxyReplacement only if K3s has no kube-proxy, and the value changes', () => {
  expect(after('', 'repaired', true)).toEqual({})
  expect(after('', 'repaired', false)).toEqual({ kubeProxyReplacement: true })
  expect(after('kubeProxyReplacement: "true"', 'repaired', false)).toEqual({ kubeProxyReplacement: 'true' })
})

test('a repair replaces Geneve', () => {
  expect(after('tunnelProtocol: geneve', 'repaired', true)).toEqual({ routingMode: 'tunnel', tunnelProtocol: 'vxlan' })
})

test('socketLB stays if it is set, or if Cilium replaces kube-proxy already', () => {
  const socketsOf = (values: string) => after(values, 'services', false).socketLB
  expect(socketsOf('')).toEqual({ hostNamespaceOnly: true })
  expect(socketsOf('socketLB: { hostNamespaceOnly: false }')).toEqual({ hostNamespaceOnly: false })
  expect(socketsOf('kubeProxyReplacement: true')).toBeUndefined()
})
