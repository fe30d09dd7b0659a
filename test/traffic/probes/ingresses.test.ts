import { once } from 'node:events'
import { createServer } from 'node:http'
import { type AddressInfo, connect } from 'node:net'
import { expect, onTestFinished, test } from 'vitest'
import type { KubeApi } from '../../../src/access/kube/api.ts'
import type { Node } from '../../../src/access/ssh/node.ts'
import { tryIngresses } from '../../../src/traffic/probes/ingresses.ts'
import { nodeAddress } from '../../../src/traffic/probes/pairs.ts'
import { defaultK3s } from './some-paths.ts'

test("each rule is asked with its host and path, and only at the cluster's own addresses", async () => {
  const asked: string[] = []
  const controller = createServer(({ method, headers: { host }, url }, response) => {
    asked.push(`${method} ${host}${url}`)
    response.writeHead(host === 'down.test' ? 502 : 401).end()
  }).listen(0, '127.0.0.1')
  onTestFinished(() => void controller.close())
  await once(controller, 'listening')
  const facts = defaultK3s()
  const own = nodeAddress('s1', facts)
  const ingress = (name: string, ip: string | null, host: string, path = '/', tls: object[] = []) => ({
    metadata: { namespace: 'shop', name },
    spec: { tls, rules: [{ host, http: { paths: [{ path }] } }] },
    status: { loadBalancer: { ingress: [{ ip }] } },
  })
  const ingresses = [
    ingress('a', own, '*.shop.test', '/api(/|$)(.*)'),
    ingress('b', own, 'down.test', '/', [{}]),
    ingress('c', '203.0.113.9', 'elsewhere.test'),
  ]
  const dialled = new Set<string>()
  const node = {
    name: 's1',
    async connect(address: string) {
      dialled.add(address)
      return connect((controller.address() as AddressInfo).port, '127.0.0.1')
    },
  }
  const ways = await tryIngresses(node as unknown as Node, { list: async () => ingresses } as unknown as KubeApi, facts)
  expect(ways.map(({ what, outcome, status }) => `${what}: ${outcome} ${status}`).sort()).toEqual([
    'http://cni-migrate.shop.test/api of shop/a: ok 401',
    'http://down.test/ of shop/b: other 502',
    'http://elsewhere.test/ of shop/c: unreachable undefined',
    'https://down.test/ of shop/b: reset undefined',
  ])
  expect(asked.sort()).toEqual(['HEAD cni-migrate.shop.test/api', ...Array(7).fill('HEAD down.test/')])
  expect([...dialled]).toEqual([own])
})
