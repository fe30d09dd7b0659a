/** A small cluster for the comparison of policies, and words for its policies. */
import * as fc from 'fast-check'
import { policySpecSchema } from '../../../src/access/kube/policy-spec.ts'
import { policiesSame } from '../../../src/cluster/policies/checks.ts'
import { comparedWith } from '../../../src/cluster/policies/differences.ts'
import { editsOf } from '../../../src/cluster/policies/edits.ts'
import { ciliumOn } from '../../../src/cluster/policies/enforcers.ts'
import type { Facts } from '../../../src/model/facts/facts.ts'
import { allModes } from '../../support/ciliums.ts'
import { onCilium } from '../../support/hosts.ts'
import { someFacts } from '../../support/some-facts.ts'

export type Pod = Facts['kube']['pods'][number]

/** A cluster with `shop/web` and `pay/client`, one pod of each on s1 and s2, and these policies in `shop`. */
export function shop(...policies: object[]): Facts {
  const facts = structuredClone(someFacts())
  const of = (ns: string, app: string, index: number): Pod => ({
    ...(facts.kube.pods[0] as Pod),
    namespace: ns,
    name: `${app}-abc-${index}`,
    owner: `ReplicaSet/${app}-abc`,
    node: `s${index}`,
    ip: `10.42.${index - 1}.${app.length}`,
    labels: { app, 'pod-template-hash': 'abc', 'statefulset.kubernetes.io/pod-name': `${app}-${index}` },
    ports: [8080],
    containerPorts: [{ name: 'web', port: 8080, protocol: 'TCP', hostPort: null }],
  })
  facts.kube.pods = [of('shop', 'web', 1), of('shop', 'web', 2), of('pay', 'client', 1), of('pay', 'client', 2)]
  facts.kube.namespaces.push({ name: 'pay', labels: { team: 'pay', 'kubernetes.io/metadata.name': 'pay' } })
  facts.kube.policies = policies.map((spec, index) => ({
    namespace: 'shop',
    name: `p${index}`,
    spec: policySpecSchema.parse({ podSelector: { matchLabels: { app: 'web' } }, ...spec }),
  }))
  return facts
}

export const from = (...peers: object[]) => ({ policyTypes: ['Ingress'], ingress: [{ from: peers }] })
export const block = (cidr: string, except: string[] = []) => ({ ipBlock: { cidr, except } })
export const to = (peers: object[], ...ports: object[]) => ({ policyTypes: ['Egress'], egress: [{ to: peers, ports }] })

export const blockersOf = (facts: Facts, cilium = allModes) =>
  policiesSame(facts, cilium).flatMap(({ accept = [] }) => accept)

/** `effect reason` of each difference. */
export const kindsOf = (facts: Facts, cilium = allModes) =>
  comparedWith(facts, cilium).differences.map(({ effect, reason }) => `${effect} ${reason}`)

export const editsFor = (facts: Facts, cilium = allModes) =>
  editsOf(facts, ciliumOn(facts, cilium), comparedWith(facts, cilium).differences)

/** The cluster after its owner has applied these edits. */
export function withEdits(facts: Facts, edits = editsFor(facts)): Facts {
  const policies = facts.kube.policies.flatMap((one) => edits.find(({ policy }) => policy === one)?.edited ?? one)
  return { ...facts, kube: { ...facts.kube, policies } }
}

const peer = fc.constantFrom<object>(
  ...[
    '10.42.0.0/16',
    '10.42.0.3/32',
    '172.16.0.0/20',
    '203.0.113.0/24',
    '0.0.0.0/0',
    '192.168.77.0/24',
    '192.168.77.14/32',
  ].map((cidr) => block(cidr)),
  block('172.16.0.0/12', ['172.16.1.0/24']),
  // The narrowest of all ranges decides, also over another rule's range for the same pods.
  block('10.42.0.0/16', ['10.42.1.0/24']),
  block('10.42.0.0/20'),
  block('0.0.0.0/0', ['10.42.0.0/16']),
  block('10.42.1.0/32'),
  { podSelector: {} },
  { podSelector: { matchLabels: { app: 'client' } } },
  { namespaceSelector: { matchLabels: { team: 'pay' } } },
)
const ports = fc.constantFrom([], [{ port: 8080 }], [{ port: 'htpp' }], [{ port: 'web' }])
const rules = (key: string) => fc.array(fc.record({ [key]: fc.array(peer, { maxLength: 2 }), ports }), { maxLength: 2 })
export const anySpec = fc.record({
  podSelector: fc.constantFrom({}, { matchLabels: { app: 'web' } }),
  policyTypes: fc.constantFrom(['Ingress'], ['Egress'], ['Ingress', 'Egress']),
  ingress: rules('from'),
  egress: rules('to'),
})

/** The same pods and policies after a move in place. */
export function movedTo(version: string, modes: string[], { kube }: Facts): Facts {
  const facts = onCilium({ ipam: { mode: 'kubernetes' }, ...(modes.length > 0 && { policyCIDRMatchMode: modes }) })
  const { cilium } = facts.kube
  Object.assign(facts.kube, { pods: kube.pods, policies: kube.policies, namespaces: kube.namespaces })
  Object.assign(cilium.chart, { version })
  Object.assign(cilium.config, { ipam: 'kubernetes', 'policy-cidr-match-mode': modes.join(' ') })
  return facts
}
