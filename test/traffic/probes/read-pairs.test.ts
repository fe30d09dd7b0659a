import { expect, test } from 'vitest'
import { policySpecSchema } from '../../../src/access/kube/policy-spec.ts'
import { pair } from '../../../src/traffic/probes/pairs.ts'
import { readPairs } from '../../../src/traffic/probes/read-pairs.ts'
import { clusterFacts } from './cluster-facts.ts'

test.each([
  { name: 'forbid', egress: [], attempts: 1 },
  { name: 'allow', egress: [{}], attempts: 7 },
  { name: 'allow only under kube-router', egress: [{ to: [{ ipBlock: { cidr: '192.0.2.0/24' } }] }], attempts: 7 },
])('a silent path to the API that policies $name gets $attempts attempts', async ({ egress, attempts }) => {
  const facts = clusterFacts([{ namespace: 'shop', name: 'client', node: 'a1' }], { nodes: ['s1'] })
  facts.nodes.s1.unit.role = 'server'
  Object.assign(facts.kube, {
    cilium: { chart: null, config: null, daemonSet: null, nodes: [] },
    nodes: ['s1', 'a1'].map((name, at) => ({ name, internalIp: `192.0.2.${at + 1}`, labels: {}, annotations: {} })),
    services: [{ namespace: 'default', name: 'kubernetes', clusterIp: '10.43.0.1', selector: {}, ports: [] }],
    policies: [{ namespace: 'shop', name: 'p', spec: policySpecSchema.parse({ policyTypes: ['Egress'], egress }) }],
  })
  const tried: string[] = []
  const run = async ({ stdin }) => {
    const silent = JSON.parse(stdin).targets.map(({ id }) => {
      tried.push(id)
      return { id, atMs: 1, durationMs: 1, outcome: 'timeout', said: null, firstByteMs: null }
    })
    return { kind: 'exited', code: 0, stdout: JSON.stringify({ attempts: silent }) }
  }
  await readPairs({ get: () => ({ run }) }, facts, [pair('shop/client', 'service:default/kubernetes', 443)])
  expect(tried).toHaveLength(attempts)
})
