import { expect, test } from 'vitest'
import { localServices } from '../../../src/moves/preflight/local-addresses.ts'
import { someFacts } from '../../support/some-facts.ts'

test('blocks for Services whose external addresses pods will reach on some nodes only', () => {
  const facts = someFacts()
  const services = (localOnly: boolean) =>
    facts.kube.services.map((service) => ({ ...service, localOnly: localOnly && service.name === 'web' }))
  facts.kube.services.push({
    namespace: 'edge',
    name: 'web',
    type: 'LoadBalancer',
    clusterIp: '10.43.0.7',
    ports: [],
    selector: {},
  })
  expect(localServices(facts)).toMatchObject([{ level: 'unknown' }])
  facts.kube.services = services(false)
  expect(localServices(facts)).toMatchObject([{ level: 'fine' }])
  facts.kube.services = services(true)
  expect(localServices(facts)).toMatchObject([{ level: 'blocks', detail: expect.stringContaining('edge/web') }])
})
