import { describe, expect, test } from 'vitest'
import { nodePortsSame } from '../../../src/cluster/policies/node-ports.ts'
import { limitsWithoutKubeProxy } from '../../../src/moves/preflight/kube-proxy-limits.ts'
import { localNodePortsLost } from '../../../src/moves/preflight/local-addresses.ts'
import { cluster, recorded } from '../../traffic/flows/shop.ts'

const call = 'pod:shop/web at:192.168.77.12 6 30432 - 1 0'
const lan = { ipBlock: { cidr: '192.168.77.0/24' } }
const web = { podSelector: { matchLabels: { app: 'web' } } }
const admitting = (...from: object[]) => [{ ingress: [{ from }] }]

/** A whole day in which s1 has recorded this row. */
function after(row: string, policies: object[] = [], localOnly = true) {
  const facts = cluster(policies)
  const ports = [{ protocol: 'TCP', port: 5432, targetPort: 5432, nodePort: 30_432 }]
  Object.assign(facts.kube.services[0], { selector: { app: 'db' }, localOnly, ports })
  const flows = recorded([row], facts)
  expect(flows.flows).toHaveLength(1)
  return { ...facts, flows: { ...flows, fromMs: flows.untilMs - 86_400_000 } }
}

const others = [
  ['another port', 'pod:shop/web at:192.168.77.12 6 10250 - 1 0'],
  ['another protocol', 'pod:shop/web at:192.168.77.12 17 30432 - 1 0'],
  ['a machine outside', 'pod:shop/web net:192.168.9.0/24 6 30432 - 1 0'],
]
const unanswered = 'pod:shop/web at:192.168.77.12 6 30432 - 0 0'

describe("a pod's call of another node's NodePort, with native routing", () => {
  const found = (...given: Parameters<typeof after>) => {
    const facts = after(...given)
    return localNodePortsLost(facts, facts.flows)
  }

  test('blocks for a Service with Local', () => {
    expect(found(call)).toMatchObject([{ level: 'blocks', accept: ['local-address:shop/db'] }])
    expect(found(call, [], false)).toEqual([])
  })

  test('names the policy that admits only the node', () => {
    expect(found(call, admitting(lan))[0].detail).toContain('shop/policy-0 will see the calling pod')
    expect(found(call, admitting(lan, web))[0].detail).not.toContain('shop/policy-0')
  })

  test('only warns if it got no answer', () => {
    expect(found(unanswered).map(({ level, kind }) => [level, kind])).toEqual([['warns', undefined]])
  })

  test.each(others)('is not a call of %s', (_, row) => expect(found(row)).toMatchObject([{ kind: 'note' }]))
})

test.each([
  ['ingress', admitting(web)],
  [
    'egress',
    [{ ...web, policyTypes: ['Egress'], egress: [{ to: [{ podSelector: { matchLabels: { app: 'db' } } }] }] }],
  ],
])('such a call keeps the warning about %s policies', (_, policies) => {
  const kinds = (row: string) => nodePortsSame(after(row, policies)).map(({ level, kind }) => kind ?? level)
  expect(kinds(call)).toEqual(['warns'])
  for (const [, row] of others) expect(kinds(row)).toEqual(['note'])
})

describe('without kube-proxy', () => {
  const names = (row: string, policies: object[], version = '1.20.0') =>
    limitsWithoutKubeProxy(after(row, policies, false), { socketLB: { hostNamespaceOnly: true } }, version).flatMap(
      ({ accept = [] }) => accept,
    )

  test('such a call blocks until the policy admits the pod', () => {
    expect(names(call, admitting(lan))).toEqual(['node-port-callers:shop/db'])
    expect(names(call, admitting(lan, web))).toEqual([])
  })

  test('it does not without a policy, without an answer, or where the other node still translates it', () => {
    expect(names(call, [])).toEqual([])
    expect(names(unanswered, admitting(lan))).toEqual([])
    expect(names(call, admitting(lan), '1.19.7')).toEqual([])
  })
})
