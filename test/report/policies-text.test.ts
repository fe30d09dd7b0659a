import { expect, test } from 'vitest'
import { policySpecSchema } from '../../src/access/kube/policy-spec.ts'
import { surveyOf } from '../../src/cluster/policies/survey.ts'
import { policiesJson, policiesLine, policiesSchema, policiesText } from '../../src/report/policies-text.ts'
import { allModes } from '../support/ciliums.ts'
import { someFacts, someInventory } from '../support/some-facts.ts'

const facts = someFacts()
const range = (cidr: string, port: number) =>
  policySpecSchema.parse({ ingress: [{ from: [{ ipBlock: { cidr } }], ports: [{ port }] }] })
facts.kube.policies = [
  { namespace: 'shop', name: 'from-pods', spec: range('10.42.0.0/16', 8080) },
  { namespace: 'shop', name: 'from-s3', spec: range('10.42.2.0/32', 9090) },
]
const compared = { ...surveyOf(facts, { ...someInventory, cilium: allModes }), cluster: 'lab', policies: 2 }
const text = (more = {}) => policiesText({ ...compared, ...more }, { colour: false, width: 100 }).join('\n')

test('lists what closes by policy, with the reason, the connections and the edit', () => {
  expect(text()).toMatchInlineSnapshot(`
    "lab: kube-router today, and Cilium after the move. NetworkPolicies: 2

    Closes: allowed today, times out under Cilium (1)
      shop/from-s3
          under Cilium, a node calls the pods of other nodes from its pod gateway, such as 10.42.1.1, or
          without a tunnel from its InternalIP
            nodes -> shop/web:9090/tcp
          To do: apply the edit below

    Edits that change nothing under kube-router (1)
      --- before shop/from-s3
      +++ after shop/from-s3
      @@ -11,6 +11,8 @@
           - from:
               - ipBlock:
                   cidr: 10.42.2.0/32
      +        - ipBlock:
      +            cidr: 10.42.2.1/32
             ports:
               - protocol: TCP
                 port: 9090

    Unchanged: 46 connections"
  `)
})

test('on a moved cluster, names the Cilium that runs', () => {
  expect(text({ running: '1.20.6' })).toMatch(/^lab: Cilium 1\.20\.6 as it runs.*Closes: allowed by kube-router,/s)
})

test('a plan has the three counts', () => {
  expect(policiesLine(compared)).toBe(
    `Under Cilium, policies newly block 1 direct connections and newly allow 0; ${compared.unchanged} are unchanged. Details: migrate policies`,
  )
})

test('without a difference, a plan counts nothing', () => {
  expect(policiesLine({ ...compared, differences: [] })).toBe(
    'Under Cilium, policies allow the same direct connections as today.',
  )
})

test('the JSON matches its schema', () => {
  const json = policiesJson(compared)
  expect(policiesSchema.parse(JSON.parse(JSON.stringify(json)))).toEqual(json)
  expect(json.corrections).toMatchObject([
    { name: 'from-s3', apply: 'before', manifest: expect.stringContaining('cidr: 10.42.2.1/32') },
  ])
})
