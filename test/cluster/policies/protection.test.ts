import { expect, test } from 'vitest'
import { policySpecSchema } from '../../../src/access/kube/policy-spec.ts'
import { policiesSame } from '../../../src/cluster/policies/checks.ts'
import { objectOf } from '../../../src/cluster/policies/correction.ts'
import { corrected } from '../../../src/cluster/policies/corrections.ts'
import { correctionFindings } from '../../../src/cluster/policies/outdated.ts'
import { policiesProtected } from '../../../src/cluster/policies/protected.ts'
import { correctedPolicies, protectionObjects } from '../../../src/cluster/policies/protection.ts'
import { CLUSTER } from '../../../src/engine/model.ts'
import { someFacts, someInventory } from '../../support/some-facts.ts'

const range = (cidr: string) => [{ ipBlock: { cidr } }]
const toEverything = { policyTypes: ['Egress'], egress: [{ to: range('0.0.0.0/0') }] }
const toNodes = { policyTypes: ['Egress'], egress: [{ to: range('192.168.0.0/16') }] }
const fromPods = { ingress: [{ from: range('10.42.0.0/16') }] }

function withPolicies(specs: Record<string, object>, version = 'v1.30.0+k3s1') {
  const facts = structuredClone(someFacts())
  facts.kube.version = version
  const ports = [{ protocol: 'TCP', port: 80, nodePort: 30_080 }]
  facts.kube.services = [{ namespace: 'shop', name: 'door', type: 'NodePort', clusterIp: null, ports, selector: {} }]
  facts.kube.policies = Object.entries(specs).map(([name, spec]) => ({
    namespace: 'shop',
    name,
    spec: policySpecSchema.parse(spec),
  }))
  return facts
}
const moved = (...given: Parameters<typeof withPolicies>) => corrected(withPolicies(...given), someInventory.cilium)

test.each([
  ['all addresses', { web: toEverything }, /web-pods-out/],
  ['the longest name', { ['w'.repeat(253)]: toEverything }, /w-pods-out/],
  ['a name that is taken', { web: toEverything, 'web-pods-out': {} }, /web-pods-out-2/],
  ['names that end alike', { web: toEverything, 'web-other': toNodes }, /web-other-nodes of shop\/web-other/],
  ['NodePorts', { web: toNodes }, /web-other-nodes/],
  ['both ways', { web: { policyTypes: ['Ingress', 'Egress'], egress: [{ to: [{ podSelector: {} }] }] } }, /rule-1-in/],
  ['an unknown port', { web: { ingress: [{ from: [{ podSelector: {} }], ports: [{ port: 'x' }] }] } }, /all-ports-in/],
])('finds the policy of each correction: %s', (_, specs, expected) => {
  const { facts, corrections } = moved(specs)
  const made = corrections.map(
    ({ policy, name, manifest }) => `${objectOf(manifest).kind.toLowerCase()}/${name} of ${policy}`,
  )
  const found = correctedPolicies(facts.kube).flatMap(({ namespace, name, corrections: own }) =>
    own.map((one) => `${one} of ${namespace}/${name}`),
  )
  expect(made.join()).toMatch(expected)
  expect(found.sort()).toEqual(made.sort())
})

test('the refusal names one command for all corrections of the policy', () => {
  const [{ spec }] = protectionObjects(correctedPolicies(moved({ web: toEverything, plain: {} }).facts.kube))
  expect(spec.validations.map(({ expression, message }) => [expression, message.split('again: ')[1]])).toEqual([
    [
      'variables.policy != "shop/web"',
      "kubectl -n shop delete --ignore-not-found ciliumnetworkpolicy/web-nodes networkpolicy/web-pods-out && kubectl -n shop annotate --overwrite networkpolicy/web 'cni-migrate.io/editable=true'",
    ],
  ])
})

test('the protection ends with the last correction', () => {
  const { facts } = moved({ web: toEverything })
  const safe = policiesProtected.predict(facts, CLUSTER, policiesProtected.diff(facts, CLUSTER, undefined))
  expect(policiesProtected.diff(safe, CLUSTER, undefined)).toBeNull()
  const { protectedPolicies } = safe.kube
  const kube = { ...withPolicies({ web: toEverything }).kube, protectedPolicies }
  expect(policiesProtected.diff({ ...safe, kube }, CLUSTER, undefined)).toEqual({
    before: protectedPolicies,
    after: [],
  })
})

test.each([
  ['v1.29.15+k3s1', ['correction-unprotected:shop/web']],
  ['v1.30.0+k3s1', []],
])('on K3s %s, a move has the harms %j', (version, harms) => {
  const specs = { web: toEverything, plain: {} }
  const names = policiesSame(withPolicies(specs, version), someInventory).flatMap(({ accept = [] }) => accept)
  expect(names.filter((name) => name.startsWith('correction-'))).toEqual(harms)
  expect(policiesProtected.diff(moved(specs, version).facts, CLUSTER, undefined) === null).toBe(harms.length > 0)
})

test('a correction still fits when the move has given the pods another range', () => {
  const { facts } = moved({ web: fromPods })
  for (const pod of facts.kube.pods) pod.ip = pod.ip?.replace('10.42.', '10.52.') ?? null
  const unfit = (accepted = []) =>
    correctionFindings(facts, accepted).flatMap(({ level, accept }) => (level === 'blocks' ? accept : []))
  expect(unfit()).toEqual([])
  facts.kube.policies[0].spec.ingress = []
  expect(unfit()).toContain('policy-opens:shop/web-pods-in')
  expect(unfit(unfit())).toEqual([])
})
