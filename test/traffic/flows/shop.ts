/** A cluster with three workloads, and flows as its nodes print them. */
import { policySpecSchema } from '../../../src/access/kube/policy-spec.ts'
import { flowsOf } from '../../../src/traffic/flows/flows.ts'
import { parseTable } from '../../../src/traffic/flows/table.ts'
import { someFacts } from '../../support/some-facts.ts'

export const nowMs = 1_800_000_000_000
const head = 'clock 1000 2000 0\nrecord 400 1000 0 0\n'
/** Rows as a node prints them, without their times. */
export const table = (node: string, rows: string[], more = '') =>
  parseTable(node, `${head}${more}${rows.map((row) => `flow ${row} 500 900\n`).join('')}`, nowMs)

export function cluster(policies: object[] = []) {
  const facts = someFacts()
  const [web] = facts.kube.pods
  const pod = (name: string, ip: string, more = {}) => ({
    ...web,
    name,
    ip,
    labels: { app: name.split('-')[0] },
    ...more,
  })
  facts.kube.pods = [
    pod('web-5d4f8b9c7-x2x4z', '10.42.0.5'),
    pod('db-0', '10.42.1.5', { node: 's2' }),
    pod('vpn-k7m2p', '10.42.0.6'),
  ]
  facts.kube.services = [
    {
      namespace: 'shop',
      name: 'db',
      clusterIp: '10.43.0.9',
      ports: [{ protocol: 'TCP', port: 5432, nodePort: 30_432 }],
      selector: {},
    },
  ]
  facts.kube.policies = policies.map((spec, at) => ({
    namespace: 'shop',
    name: `policy-${at}`,
    spec: policySpecSchema.parse({ podSelector: { matchLabels: { app: 'db' } }, ...spec }),
  }))
  facts.nodes.s1.netfilter.rulesets['ip-nft'] = facts.nodes.s1.netfilter.rulesets['ip-nft'].replace(
    '-A FORWARD',
    ':INPUT ACCEPT [0:0]\n-A INPUT -j KUBE-ROUTER-INPUT\n-A FORWARD',
  )
  return facts
}

export const recorded = (rows: string[], facts = cluster(), more = '') =>
  flowsOf(
    [table('s1', rows, more), table('s2', [], 'pod 10.42.1.5 shop/db-0 400 id ns\n')],
    { kube: facts.kube, cronJobs: { 'shop/report': { app: 'report' } } },
    [],
    nowMs,
  )

/** A plan's facts, with these flows. */
export const planned = (rows: string[], facts = cluster()) => ({ ...facts, flows: recorded(rows, facts) })
