import { expect, test } from 'vitest'
import { purgeOf } from '../../../src/changes/cleanup/purge.ts'
import type { Facts } from '../../../src/model/facts/facts.ts'
import { egressFromFlannelClosed } from '../../../src/moves/pod-restart/egress-closed.ts'
import { podCidr, someFacts } from '../../support/some-facts.ts'

/** A cluster with a policy that selects every pod of a namespace. */
function withPolicy(namespace: string, types: ('Ingress' | 'Egress')[], egress: object[] = []): Facts {
  const facts = someFacts()
  const spec = { podSelector: { matchLabels: {}, matchExpressions: [] }, policyTypes: types, ingress: [], egress }
  const policies = [{ namespace, name: 'deny', spec }] as unknown as Facts['kube']['policies']
  return { ...facts, kube: { ...facts.kube, policies } }
}

const pod = someFacts().kube.pods.find(({ node, hostNetwork }) => node === 's1' && !hostNetwork)
if (!pod) throw new Error('there is no pod on s1')

test('closes the way to moved pods for pods with restricted egress', () => {
  const facts = withPolicy(pod.namespace, ['Egress'])
  const change = egressFromFlannelClosed.diff(facts, 's1', { podCidr })
  if (!change) throw new Error('no change')
  expect(change.sources).toContain(pod.ip)
  const after = egressFromFlannelClosed.predict(facts, 's1', change)
  expect(egressFromFlannelClosed.diff(after, 's1', { podCidr })).toBeNull()
  const node = after.nodes.s1
  expect(node && purgeOf(node, 'cni-migrate')).not.toBeNull()
})

test.each([['Ingress'], []] as ('Ingress' | 'Egress')[][])('not for pods with a policy for %s', (...types) => {
  expect(egressFromFlannelClosed.diff(withPolicy(pod.namespace, types), 's1', { podCidr })).toBeNull()
})

test('not for pods that a policy allows to connect everywhere', () => {
  const open = withPolicy(pod.namespace, ['Egress'], [{ to: [], ports: [] }])
  expect(egressFromFlannelClosed.diff(open, 's1', { podCidr })).toBeNull()
})
