import { expect, test } from 'vitest'
import { valuesSafe } from '../../../src/cluster/values/value-checks.ts'
import { eachIsTold, values } from '../../runbooks/spoiled.ts'
import { someFacts, someInventory } from '../../support/some-facts.ts'

eachIsTold([
  ['cleanState', values({ cleanState: true }), 'blocks', /cleanState is true: each start/],
  ['a nested value', values({ hostFirewall: { enabled: true } }), 'blocks', /hostFirewall\.enabled/],
  ['native routing', values({ routingMode: 'native' }), 'blocks', /routingMode/],
])

test.each([
  [{ chainingMode: 'none' }, [80], false, 'blocks'],
  [{ chainingMode: 'none' }, [80], true, 'warns'],
  [{ chainingMode: 'none' }, [], false, 'warns'],
  [{ chainingMode: 'portmap' }, [80], false, 'warns'],
  [{ chainingMode: 'flannel' }, [], false, 'blocks'],
  [{ customConf: true }, [], false, 'blocks'],
  [{ install: false }, [], false, 'blocks'],
  [{ binPath: '/var/lib/rancher/k3s/data/cni' }, [], false, 'blocks'],
  [{ confPath: '/etc/cni/net.d' }, [], false, 'warns'],
  [{ exclusive: false }, [80], false, 'fine'],
])('cni: %j, with the host ports %j and kubeProxyReplacement %j', (cni, hostPorts, kubeProxyReplacement, level) => {
  const facts = someFacts()
  facts.kube.pods = [{ ...facts.kube.pods[0], hostNetwork: false, hostPorts, containerPorts: [] }]
  const cilium = { ...someInventory.cilium, kubeProxyReplacement, values: { cni } }
  expect(valuesSafe({ ...someInventory, cilium }, facts)).toMatchObject([{ level }])
})
