import { expect, test } from 'vitest'
import { nodePortsFit } from '../../../src/cluster/values/node-ports.ts'
import { someFacts } from '../../support/some-facts.ts'

test.each([
  [{}, ['loopback-port:shop/it']],
  [{ 'node-port-range': '30000,31999' }, ['loopback-port:shop/it']],
  [{ 'node-port-range': '30500,32767' }, []],
])('a narrower range, where Cilium has replaced kube-proxy with %j', (config, names) => {
  const facts = someFacts()
  for (const { k3s } of Object.values(facts.nodes)) k3s.flags['disable-kube-proxy'] = { value: 'true', from: 'a.yaml' }
  facts.kube.cilium.config = { 'kube-proxy-replacement': 'true', ...config }
  facts.kube.services = [{ namespace: 'shop', name: 'it', ports: [{ nodePort: 30_080 }] }]
  expect(nodePortsFit(facts, { nodePort: { range: '31000,32767' } }).flatMap(({ accept }) => accept ?? [])).toEqual(
    names,
  )
})
