/** A database behind MetalLB, whose policy admits the LAN by ipBlock. All checks of one plan must agree on what to do. */

import { describe, expect, test } from 'vitest'
import { policySpecSchema } from '../../src/access/kube/policy-spec.ts'
import { isBlocking } from '../../src/engine/model.ts'
import type { Inventory } from '../../src/inventory/schema.ts'
import { parseValuesFile } from '../../src/inventory/values-file/parse.ts'
import type { Facts } from '../../src/model/facts/facts.ts'
import type { RecordedFlow } from '../../src/traffic/flows/facts.ts'
import { factsWith, usual } from '../changes/load-balancer/cluster.ts'
import { follow } from '../support/advice.ts'
import { keepInventory } from '../support/kept-facts.ts'
import { announcedBySpeaker, balanced } from '../support/metallb-objects.ts'
import { judgedIn, moveInPlace } from '../support/rules.ts'
import { addressesCanMove } from '../support/stage-rules.ts'

const address = '192.168.77.240'
const fromLan: RecordedFlow = {
  client: { kind: 'network', name: '192.168.77.0/24' },
  server: { kind: 'workload', name: 'shop/db' },
  ...{ protocol: 'tcp', port: 5432, via: 'external-address', service: 'shop/db' },
  ...{ masqueraded: true, answered: true, firstMs: 0, lastMs: 0 },
}
/** Its ipBlocks match pods, and 0.0.0.0/0 has the nodes. */
const version = '1.20.6'
const pool = 'kubeProxyReplacement: true\nl2announcements: {enabled: true}\n'

async function cluster({
  localOnly = false,
  cidr = '192.168.77.0/24',
  values = pool,
  flows = [fromLan],
  version = keepInventory.cilium.version,
} = {}) {
  const db = balanced('shop/db', address)
  const facts = structuredClone(await factsWith(...usual, db, announcedBySpeaker(db)))
  const [labels, ports] = [{ app: 'db' }, [{ protocol: 'TCP', port: 5432, targetPort: 5432, nodePort: 30_432 }]]
  const named = { namespace: 'shop', name: 'db' }
  facts.kube.pods.push({ ...facts.kube.pods[0], ...named, labels, ip: '10.42.0.50', node: 's1', ready: true })
  facts.kube.services.push({ ...named, type: 'LoadBalancer', ports, selector: labels, addresses: [address], localOnly })
  const spec = { podSelector: { matchLabels: labels }, ingress: [{ from: [{ ipBlock: { cidr } }] }] }
  facts.kube.policies = [{ ...named, name: 'lan', spec: policySpecSchema.parse(spec) }]
  facts.flows = { fromMs: 0, untilMs: 1, goesOnUntilMs: null, flows, cronJobs: {}, leftOut: [] }
  const inventory = structuredClone(keepInventory)
  inventory.cilium.version = version
  inventory.cilium.wanted = parseValuesFile(Buffer.from(values), 'v.yaml')
  return { facts, inventory }
}

const heading = (id: string) => (context) => ({ check: (facts: Facts) => judgedIn(id, moveInPlace, facts, context) })
const addresses = ({ inventory }) => ({ check: (facts: Facts) => addressesCanMove(facts, inventory) })
const checks = [heading('policies-same'), heading('flows-kept'), addresses]
const findings = (context: { facts: Facts; inventory: Inventory }, gates = checks) =>
  gates
    .map((gate) => gate(context))
    .filter(({ when }) => when?.(context.facts) ?? true)
    .flatMap((gate) => gate.check(context.facts, {}, {}))

/** @returns the ids of the blockers whose advice was followed */
function followed(context: { facts: Facts; inventory: Inventory }, gates = checks): string[] {
  const blockers = findings(context, gates).filter(isBlocking)
  for (const one of blockers) follow(one, context.facts, context.inventory)
  const left = findings(context, gates)
  expect(left.filter(isBlocking)).toEqual([])
  expect(left.filter(({ fix }) => fix?.includes('externalTrafficPolicy'))).toEqual([])
  return blockers.map(({ id = '' }) => id)
}
const outcome = ({ facts, inventory }: { facts: Facts; inventory: Inventory }) => ({
  isLocal: facts.kube.services.at(-1)?.localOnly,
  movesAddresses: 'l2announcements' in (inventory.cilium.wanted?.values ?? {}),
})

describe('one round of advice leaves the Service Local, and with MetalLB', () => {
  // The LAN has the nodes too, which would lose a NodePort that masquerades them.
  const ofNodes = 'policies-node-ports'
  test.each([
    [
      'from Cluster, whose old connections stay in the recording',
      {},
      [ofNodes, 'policies-node-ports', 'flows-kept', 'addresses-reached'],
    ],
    ['without a recording', { flows: [] }, [ofNodes, 'policies-node-ports', 'addresses-reached']],
    ['from Local', { localOnly: true }, ['addresses-reached']],
    [
      'where the values only ask for DSR',
      { localOnly: true, values: `${pool}loadBalancer: {mode: dsr}` },
      ['addresses-reached'],
    ],
  ])('%s', async (_, given, blockers) => {
    const context = await cluster(given)
    expect(followed(context)).toEqual(blockers)
    expect(outcome(context)).toEqual({ isLocal: true, movesAddresses: false })
  })
})

test('once Cilium runs with DSR, the Service goes to Cluster, and its address moves', async () => {
  const context = await cluster({ localOnly: true, values: `${pool}loadBalancer: {mode: dsr}` })
  context.facts.kube.cilium.config = { 'kube-proxy-replacement': 'true', 'bpf-lb-mode': 'dsr' }
  expect(followed(context, checks.slice(2))).toEqual(['addresses-reached'])
  expect(outcome(context)).toEqual({ isLocal: false, movesAddresses: true })
})

test('a policy for everybody needs no client address, so the Service goes to Cluster', async () => {
  const context = await cluster({ localOnly: true, cidr: '0.0.0.0/0', version })
  expect(followed(context)).toEqual(['addresses-reached'])
  expect(outcome(context)).toEqual({ isLocal: false, movesAddresses: true })
})

test('a client that gets in only as the node that masquerades it is named, and so is what admits it afterwards', async () => {
  const context = await cluster({ cidr: '10.42.0.0/16', values: 'hubble: {enabled: true}', version })
  expect(followed(context)).toEqual(['policies-node-ports', 'flows-kept'])
  expect(outcome(context).isLocal).toBe(true)
})

test('a pod that was given hostNetwork, as advised, no longer has the flows of the recording', async () => {
  const client = { kind: 'workload', name: 'shop/db' } as const
  const server = { kind: 'group', name: '224.0.0.251' } as const
  const context = await cluster({
    flows: [{ ...fromLan, client, server, protocol: 'udp', via: 'direct', service: null }],
  })
  expect(followed(context, checks.slice(1, 2))).toEqual(['flows-kept'])
  expect(findings(context, checks.slice(1, 2))).toMatchObject([{ level: 'fine' }])
})

test.each([
  ['only the pod behind it', { podSelector: {} }, ['blocks']],
  ['everything', { ipBlock: { cidr: '0.0.0.0/0' } }, ['fine']],
])('a recorded call of a NodePort, by a pod that may reach %s', async (_, peer, levels) => {
  const client = { kind: 'workload', name: 'shop/caller' } as const
  const context = await cluster({ values: '{}', version, flows: [{ ...fromLan, client, via: 'node' }] })
  const { kube } = context.facts
  kube.pods.push({ ...kube.pods[0], namespace: 'shop', name: 'caller', ip: '10.42.0.51' })
  const spec = policySpecSchema.parse({ policyTypes: ['Egress'], egress: [{ to: [peer] }] })
  kube.policies = [{ namespace: 'shop', name: 'out', spec }]
  expect(findings(context, checks.slice(1, 2)).map(({ level }) => level)).toEqual(levels)
})
