import { createServer } from 'node:net'
import { describe, expect, test } from 'vitest'
import { connectTcp } from '../../../src/access/tcp.ts'
import type { Facts } from '../../../src/model/facts/facts.ts'
import { exposedPortsOf, pathsFromOutside, readExposedPorts } from '../../../src/traffic/probes/exposed-ports.ts'
import { exposedPortsSchema } from '../../../src/traffic/probes/facts.ts'
import { chooseTrafficPaths } from '../../../src/traffic/probes/traffic-paths.ts'
import { someFacts } from '../../support/some-facts.ts'
import { entrancesKept } from '../judge/kept.ts'

function exposed() {
  const facts = structuredClone(someFacts())
  const [pod] = facts.kube.pods
  if (!pod) throw new Error('fixture')
  facts.kube.services = [
    {
      namespace: 'shop',
      name: 'web',
      type: 'NodePort',
      clusterIp: '10.43.7.1',
      selector: {},
      addresses: ['192.0.2.7'],
      ports: [
        { protocol: 'TCP', port: 80, nodePort: 30080, targetPort: 80 },
        { protocol: 'UDP', port: 53, nodePort: 30053, targetPort: 53 },
      ],
    },
  ]
  facts.kube.pods = [{ ...pod, namespace: 'edge', name: 'gate', node: 's2', ready: true, hostPorts: [443] }]
  return facts
}

test('a NodePort is tried on every node, a host port on its own, an external address once', () => {
  const facts = exposed()
  const addresses = facts.kube.nodes.map(({ internalIp }) => internalIp)
  expect(exposedPortsOf(facts)).toMatchObject([
    { what: 'external address of shop/web', address: '192.0.2.7', port: 80 },
    ...addresses.map((address) => ({ what: 'NodePort of shop/web', address, port: 30080 })),
    {
      what: 'host port of edge/gate',
      address: facts.kube.nodes.find(({ name }) => name === 's2')?.internalIp,
      port: 443,
    },
  ])
})

test('an address that answered before and does not now blocks; one that never answered does not', () => {
  const facts = exposed()
  const tried = (...outcomes: ('open' | 'timeout' | 'refused')[]) => ({
    ...facts,
    entrances: exposedPortsOf(facts).map((one, index) => ({ ...one, outcome: outcomes[index] ?? 'timeout' })),
  })
  // No pod is behind the Service, which explains its NodePorts. The host port has a ready pod.
  const neverReached = { level: 'unknown', atWorst: 'warns', detail: expect.stringContaining('not reach 1 addresses') }
  expect(entrancesKept(tried('open', 'open'), tried('open', 'open'))).toMatchObject([
    neverReached,
    { level: 'fine', title: 'LoadBalancer addresses answer' },
    { level: 'fine', title: 'NodePorts answer' },
  ])
  expect(entrancesKept(tried('open', 'open'), tried('open', 'refused'))).toMatchObject([
    {
      level: 'blocks',
      detail: expect.stringMatching(/NodePort of shop\/web at .*:30080 \(refused from your machine\)/),
    },
    neverReached,
    { level: 'fine', title: 'LoadBalancer addresses answer' },
  ])
  expect(entrancesKept(tried(), tried())).toMatchObject([{ level: 'unknown', atWorst: 'warns' }])
  expect(entrancesKept(null, tried())).toMatchObject([{ level: 'unknown', atWorst: 'warns' }])
})

describe.each([
  ['with every label reworded', (one: object) => ({ ...one, what: 'a way in' })],
  ['of a release that had only labels', ({ what, address, port, outcome }) => ({ what, address, port, outcome })],
])('stored paths %s', (_form, asStored) => {
  const storedOf = async (facts: Facts) => ({
    ...facts,
    entrances: exposedPortsSchema.parse((await readExposedPorts(facts, async () => 'open')).map(asStored)),
  })

  test('keep their kind, and their Service or pod', async () => {
    const facts = exposed()
    expect(pathsFromOutside(await storedOf(facts))).toMatchObject([
      { kind: 'load-balancer', service: 'shop/web' },
      ...facts.kube.nodes.map(() => ({ kind: 'node-port', service: 'shop/web' })),
      { kind: 'host-port', pod: 'edge/gate' },
    ])
  })

  test('tell an address that a load balancer has withdrawn', async () => {
    const facts = exposed()
    facts.kube.services[0].type = 'LoadBalancer'
    const before = await storedOf(facts)
    const now = structuredClone(facts)
    now.kube.services[0].addresses = []
    expect(entrancesKept(before, await storedOf(now))).toContainEqual(
      expect.objectContaining({ level: 'blocks', detail: expect.stringContaining('address withdrawn') }),
    )
  })
})

test('the paths that nodes try name their Service or pod too', () => {
  const paths = chooseTrafficPaths(exposed()).filter(({ pathKind }) => /-(port|balancer)$/.test(pathKind))
  expect(new Set(paths.map(({ pathKind, service, pod }) => `${pathKind} ${service} ${pod}`))).toEqual(
    new Set(['load-balancer shop/web undefined', 'node-port shop/web undefined', 'host-port undefined edge/gate']),
  )
})

test('addresses beyond the limit are not called fine', async () => {
  const facts = exposed()
  const [service] = facts.kube.services
  if (!service) throw new Error('fixture')
  facts.kube.services = Array.from({ length: 70 }, (_, index) => ({ ...service, name: `web-${index}` }))
  const tried = { ...facts, entrances: await readExposedPorts(facts, async () => 'open') }
  expect(tried.entrances).toHaveLength(128)
  expect(tried.entrances.map(({ what }) => what)).toContain('host port of edge/gate')
  expect(entrancesKept(tried, tried).find(({ id }) => id === 'ways-tried')).toMatchObject({
    level: 'unknown',
    atWorst: 'warns',
    detail: `${exposedPortsOf(facts).length - 128} more addresses were not tested, because migrate tests at most 128`,
  })
})

test('a real connection, and one that is refused', async () => {
  const server = createServer().listen(0, '127.0.0.1')
  await new Promise((resolve) => server.once('listening', resolve))
  const address = server.address()
  const port = typeof address === 'object' && address ? address.port : 0
  expect(await connectTcp('127.0.0.1', port)).toBe('open')
  await new Promise((resolve) => server.close(resolve))
  expect(await connectTcp('127.0.0.1', port)).toBe('refused')
})
