import { expect, test } from 'vitest'
import { policySpecSchema } from '../../src/access/kube/policy-spec.ts'
import { corrected } from '../../src/cluster/policies/corrections.ts'
import { policiesJson, policiesLine, policiesSchema, policiesText } from '../../src/report/policies-text.ts'
import { someFacts, someInventory } from '../support/some-facts.ts'

const facts = someFacts()
const range = (cidr: string, port: number) =>
  policySpecSchema.parse({ ingress: [{ from: [{ ipBlock: { cidr } }], ports: [{ port }] }] })
facts.kube.policies = [
  { namespace: 'shop', name: 'from-pods', spec: range('10.42.0.0/16', 8080) },
  { namespace: 'shop', name: 'from-s3', spec: range('10.42.2.0/32', 9090) },
]
const after = corrected(facts, someInventory.cilium)
const compared = {
  ...after.comparison,
  cluster: 'lab',
  policies: 2,
  corrections: after.corrections,
  correctPolicies: true,
  findings: [],
}

test('lists what closes by policy, with the reason, the connections and what to do', () => {
  expect(policiesText(compared, { colour: false, width: 100 }).join('\n')).toMatchInlineSnapshot(`
    "lab: kube-router today, and Cilium after the move. NetworkPolicies: 2

    Closes: allowed today, times out under Cilium (1)
      shop/from-s3
          under Cilium, its ipBlock matches no node
            nodes -> shop/web:9090/tcp
          To do: let the rule's ipBlocks cover every node as a sender: by the first address of each of
          its pod ranges, or with host-gw by its InternalIP. Then the run allows the nodes in a
          CiliumNetworkPolicy

    Corrected by the run (1)
      shop/from-pods: add from-pods-pods-in, add CiliumNetworkPolicy from-pods-nodes

    Unchanged: 46 connections"
  `)
})

test('a plan has the three counts', () => {
  expect(policiesLine(after)).toBe(
    `With the run's corrections, policies newly block 1 direct connections and newly allow 0; ${after.comparison.unchanged} are unchanged. Details: migrate policies`,
  )
})

test('without a difference, a plan counts nothing', () => {
  expect(policiesLine({ corrections: [], comparison: { ...after.comparison, differences: [] } })).toBe(
    'Under Cilium, policies allow the same direct connections as today.',
  )
})

test('the JSON matches its schema', () => {
  const json = policiesJson(compared)
  expect(policiesSchema.parse(JSON.parse(JSON.stringify(json)))).toEqual(json)
  expect(json.corrections.map(({ name, apply }) => [name, apply])).toEqual([
    ['from-pods-pods-in', 'before'],
    ['from-pods-nodes', 'after'],
  ])
})
