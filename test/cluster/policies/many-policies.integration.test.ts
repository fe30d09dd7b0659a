import { expect, test } from 'vitest'
import { policySpecSchema } from '../../../src/access/kube/policy-spec.ts'
import { policiesSame } from '../../../src/cluster/policies/checks.ts'
import { noMode } from '../../support/ciliums.ts'
import { someFacts } from '../../support/some-facts.ts'

test('the owner of one namespace cannot make the comparison of policies take for ever', () => {
  const facts = someFacts()
  const [pod] = facts.kube.pods
  if (!pod) throw new Error('no pod')
  const rule = { ipBlock: { cidr: '10.0.0.0/8' } }
  const named = { podSelector: { matchExpressions: [{ key: 'name', operator: 'DoesNotExist' }] } }
  const closed = policySpecSchema.parse({ ingress: [{ from: [rule, named] }], egress: [{ to: [rule] }] })
  for (let number = 0; number < 200; number++) {
    const name = `all-${number}`
    // A label of its own, which a rule uses, makes each pod a case of its own.
    facts.kube.pods.push({ ...pod, namespace: 'tenant', name, ip: `10.42.9.${number}`, labels: { name } })
    const podSelector = { matchLabels: {}, matchExpressions: [{ key: 'name', operator: 'Exists', values: [] }] }
    facts.kube.policies.push({ namespace: 'tenant', name, spec: { ...closed, podSelector } })
  }
  facts.kube.policies.push({
    namespace: 'shop',
    name: 'last',
    spec: policySpecSchema.parse({ egress: [{ to: [{ ipBlock: { cidr: '192.168.77.14/32' } }] }] }),
  })
  const found = policiesSame(facts, noMode)
  // The comparison counts its steps, and says this when it has stopped at their limit.
  expect(found.some(({ detail }) => detail.startsWith('the policies of tenant were not compared completely'))).toBe(
    true,
  )
  // Other namespaces are judged as ever.
  expect(found.find(({ detail }) => detail.startsWith('shop/last'))?.detail).toContain('time out under Cilium')
})
