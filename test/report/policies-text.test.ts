import { expect, test } from 'vitest'
import { policySpecSchema } from '../../src/access/kube/policy-spec.ts'
import { comparePolicies } from '../../src/cluster/policies/compare.ts'
import { correctionsOf } from '../../src/cluster/policies/corrections.ts'
import { cilium } from '../../src/cluster/policies/enforcers.ts'
import { policiesJson, policiesLine, policiesSchema, policiesText } from '../../src/report/policies-text.ts'
import { someFacts } from '../support/some-facts.ts'

const facts = someFacts()
const range = policySpecSchema.parse({ ingress: [{ from: [{ ipBlock: { cidr: '10.42.0.0/16' } }] }] })
facts.kube.policies = [{ namespace: 'shop', name: 'from-pods', spec: range }]
const comparison = comparePolicies(facts, cilium)
const corrections = correctionsOf(facts, comparison.differences, cilium)
const compared = { ...comparison, cluster: 'lab', policies: 1, corrections }

test('lists what closes by policy, with the reason, the connections and what to do', () => {
  expect(policiesText(compared, { colour: false, width: 100 }).join('\n')).toMatchInlineSnapshot(`
    "lab: kube-router today, and Cilium after the move. NetworkPolicies: 1

    Closes: allowed today, times out under Cilium (1)
      shop/from-pods
          under Cilium, its ipBlock ranges do not match pods, nodes or the API servers
            nodes -> shop/web:8080/tcp
            shop/web -> shop/web:8080/tcp
          To do: select pods with podSelector and namespaceSelector, not by address

    Unchanged: 4 connections"
  `)
})

test('a plan has the three counts', () => {
  expect(policiesLine(comparison)).toBe(
    'Under Cilium, policies newly block 2 direct connections and newly allow 0; 4 are unchanged. Details: migrate policies',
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
