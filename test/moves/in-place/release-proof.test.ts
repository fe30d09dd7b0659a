import { expect, test } from 'vitest'
import { policySpecSchema } from '../../../src/access/kube/policy-spec.ts'
import { isBlocking } from '../../../src/engine/model.ts'
import { dryPackets } from '../../../src/moves/in-place/dry-run.ts'
import { routerOf } from '../../../src/moves/in-place/layout.ts'
import { releaseSupportsSwitch, roomForFlannel } from '../../../src/moves/in-place/release-proof.ts'
import { releaseTried } from '../../../src/moves/in-place/release-tried.ts'
import { trialFacts } from '../../support/kept-facts.ts'

const closing = (labels: object) => ({
  namespace: 'shop',
  name: 'closed',
  spec: policySpecSchema.parse({ podSelector: { matchLabels: labels } }),
})
const fits = {
  table: ['same'],
  filters: ['first'],
  forbidden: ['dropped'],
  'from-node': ['passed'],
}

function notFine(tried: object | undefined) {
  const facts = trialFacts()
  facts.kube.policies = [closing({})]
  Object.assign(facts.nodes.s1.handover, { tried: tried && { ...fits, ...tried }, bridged: ['lxc0123456789ab'] })
  return releaseSupportsSwitch(facts).filter(({ level }) => level !== 'fine')
}

test('a release that fits is fine', () => {
  expect(notFine({})).toEqual([])
})

test.each([
  [{ table: ['differs'] }, true, 'may be reset'],
  [{ table: [] }, false, 'could not be tried'],
  [{ filters: ['behind'] }, true, 'already handles the packets'],
  [{ filters: ['unread'] }, true, "no pod's interface"],
  [{ 'from-node': ['dropped'] }, true, "the pod's own node"],
  [{ forbidden: ['passed'] }, true, 'a packet passed that NetworkPolicies forbid'],
  [{ forbidden: [] }, false, 'not tested'],
  [undefined, false, 'an earlier release of migrate'],
])('%j stops the run: %s', (tried, stops, said) => {
  expect(notFine(tried).map((one) => [isBlocking(one), one.detail])).toEqual([[stops, expect.stringContaining(said)]])
})

test.each([
  [2, [], 'fine'],
  [1, [], 'blocks'],
  [undefined, [], 'blocks'],
  [2, ['10.42.0.77/32'], 'blocks'],
])('before the adoption, priority %s and the further addresses %j: %s', (filterPriority, more, level) => {
  const facts = trialFacts()
  const { s1 } = facts.nodes
  s1.handover.filterPriority = filterPriority
  s1.network.links = [{ name: 'cilium_host', addresses: [`${routerOf(facts.kube.nodes[0].podCidr)}/32`, ...more] }]
  expect(roomForFlannel(facts)[0].level).toBe(level)
})

test('the dry run tries a forbidden packet, and lets no pod call its own Service', () => {
  const facts = trialFacts()
  const [first, second] = facts.kube.pods
  Object.assign(first, { labels: { n: '0' }, ip: '10.42.0.5' })
  Object.assign(second, { labels: { n: '1' }, ip: '10.42.0.6', node: first.node })
  const ports = [{ protocol: 'TCP', port: 80, targetPort: 8080 }]
  facts.kube.services = [{ namespace: 'shop', name: 'own', clusterIp: '10.43.0.9', selector: { n: '1' }, ports }]
  const packets = () =>
    dryPackets(facts, first.node, '10.42.0.1', 20_000).map(({ name, by = 'node', frame }) => {
      const bytes = Buffer.from(frame, 'base64')
      return `${name} ${by}:${bytes.readUInt16BE(34)} ${bytes.subarray(30, 34).join('.')}`
    })
  facts.kube.policies = []
  expect(packets()).toEqual([])
  facts.kube.policies = [closing({ n: '1' })]
  expect(packets()).toEqual([
    '- node:20000 10.42.0.6',
    'from-node node:20000 10.42.0.6',
    'forbidden 10.42.0.5:20000 10.42.0.6',
  ])
})

test('the step release-tried stops for a table that differs, unless the inventory accepts that', async () => {
  const facts = trialFacts()
  Object.assign(facts.nodes.s1.handover, { tried: { table: ['differs'], filters: ['first'] } })
  const verify = (accept: string[]) => releaseTried.verify({ look: async () => facts, inventory: { accept } }, 's1')
  await expect(verify([])).rejects.toThrow(/cilium-dbg reads back a different entry/)
  await expect(verify(['connections-reset'])).resolves.toBeUndefined()
})
