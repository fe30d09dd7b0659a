import { expect, test } from 'vitest'
import { policySpecSchema } from '../../../src/access/kube/policy-spec.ts'
import { endpointsFamily } from '../../../src/cluster/policies/endpoints.ts'
import { isBlocking } from '../../../src/engine/model.ts'
import { policyMapsAgree } from '../../../src/moves/in-place/policy-proof.ts'
import { about, answered } from '../../collect/sections.ts'
import { trialFacts } from '../../support/kept-facts.ts'

/** A node's answer for one pod. An entry is `Ingress IDENTITY PORT`. */
function endpointsOf(pod: string, identity: number, entries: string[]) {
  const status = {
    state: 'ready',
    identity: { id: identity },
    'external-identifiers': { 'cni-attachment-id': 'c0:eth0' },
  }
  const maps = `Endpoint ID: 7\n${entries.map((entry) => `Allow ${entry} NONE disabled 0 0 0\n`).join('')}`
  return endpointsFamily.parse(
    answered({
      'endpoints.maps': maps,
      'endpoints.list': JSON.stringify([{ id: 7, status }]),
      'endpoints.pods': `c0 /var/run/netns/cni-0 10.42.0.5 ${pod.replace('/', ' ')} uid\n`,
    }),
    about,
  )
}

test.each([
  ['ANY', 'ANY', 0, 65_535],
  ['TCP', 'TCP', 0, 65_535],
  ['ANY/UDP', 'UDP', 0, 65_535],
  ['0/TCP', 'TCP', 0, 65_535],
  ['80/TCP', 'TCP', 80, 80],
  ['8000-8015/SCTP', 'SCTP', 8000, 8015],
])('the port %s of a map', (port, protocol, firstPort, lastPort) => {
  expect(endpointsOf('shop/web-0', 100, [`Ingress 5 ${port}`])?.[0].allows).toEqual([
    { direction: 'ingress', identity: 5, protocol, firstPort, lastPort },
  ])
})

const open = ['Ingress 0 ANY', 'Egress 0 ANY']
const fromOne = { ingress: [{ from: [{ podSelector: { matchLabels: { n: '1' } } }], ports: [{ port: 8080 }] }] }

/** web-N has the label n=N and the identity 10N. The policy and the map are web-0's. */
function factsWith(spec: object, map: string[]) {
  const facts = trialFacts()
  const selecting = policySpecSchema.parse({ podSelector: { matchLabels: { n: '0' } }, ...spec })
  facts.kube.policies = [{ namespace: 'shop', name: 'one', spec: selecting }]
  for (const [n, node] of Object.values(facts.nodes).entries()) {
    facts.kube.pods[n].labels = { n: String(n) }
    node.endpoints = endpointsOf(`shop/web-${n}`, 100 + n, n === 0 ? map : open)
  }
  return facts
}
const judged = (spec: object, ...map: string[]) => {
  const { level, detail } = policyMapsAgree(factsWith(spec, map))
  return `${level}: ${detail}`
}

test('a map that says what the policy says is fine', () => {
  expect(judged(fromOne, 'Ingress 101 8080/TCP', 'Egress 0 ANY')).toMatch(/^fine: 4 pods; 128 combinations/)
})

test.each([
  ['everybody', 'Ingress 0 ANY', 'shop/web-0 > shop/web-0:8080/TCP'],
  ['all pods', 'Ingress 11 8080/TCP', 'shop/web-2 > shop/web-0:8080/TCP'],
  ['another peer', 'Ingress 102 8080/TCP', 'shop/web-2 > shop/web-0:8080/TCP'],
  ['another protocol', 'Ingress 101 8080/UDP', 'shop/web-1 > shop/web-0:8080/UDP'],
  ['all ports', 'Ingress 101 TCP', 'shop/web-1 > shop/web-0:1/TCP'],
  ['a port that nothing names', 'Ingress 101 22/TCP', 'shop/web-1 > shop/web-0:22/TCP'],
  ['more ports', 'Ingress 101 8080-8095/TCP', 'shop/web-1 > shop/web-0:8095/TCP'],
])('a map that is open to %s blocks', (_what, entry, pair) => {
  const found = judged(fromOne, 'Ingress 101 8080/TCP', entry, 'Egress 0 ANY')
  expect(found).toMatch(/^blocks: /)
  expect(found).toContain(`${pair} would be allowed (ingress)`)
})

test('a map that is too shut blocks, in either direction', () => {
  expect(judged(fromOne, 'Egress 0 ANY')).toMatch(
    /^blocks: 1 of .* shop\/web-1 > shop\/web-0:8080\/TCP would be dropped \(ingress\)$/,
  )
  expect(judged(fromOne, 'Ingress 101 8080/TCP')).toMatch(/^blocks: .* would be dropped \(egress\)/)
})

test('a range of ports is compared at both ends', () => {
  const range = { ingress: [{ ports: [{ port: 9000, endPort: 9015 }] }] }
  expect(judged(range, 'Ingress 0 9000-9007/TCP', 'Ingress 0 9008-9015/TCP', 'Egress 0 ANY')).toMatch(/^fine/)
  expect(judged(range, 'Ingress 0 9000-9007/TCP', 'Egress 0 ANY')).toMatch(/:9015\/TCP would be dropped/)
})

test('an agent that lists nothing stops the run', () => {
  const facts = factsWith({ ingress: [{}] }, open)
  expect(policyMapsAgree(facts).level).toBe('fine')
  facts.nodes.a1.endpoints = null
  expect(isBlocking(policyMapsAgree(facts))).toBe(true)
})

test('a proof over no pod stops the run', () => {
  const facts = factsWith({ ingress: [{}] }, open)
  for (const node of Object.values(facts.nodes)) node.endpoints = endpointsOf('shop/unknown', 100, open)
  expect(policyMapsAgree(facts)).toMatchObject({
    level: 'unknown',
    detail: expect.stringContaining('it compared no policy map'),
  })
})
