import { expect, test } from 'vitest'
import type { Command } from '../../../src/access/ssh/node.ts'
import { describeCommand } from '../../../src/access/ssh/run.ts'
import { policyMapsFinding, settlePolicyMaps } from '../../../src/changes/release/policy-maps.ts'
import { endpointsFamily } from '../../../src/cluster/policies/endpoints.ts'
import { Sections } from '../../../src/model/facts/sections.ts'
import type { World } from '../../../src/model/steps/world.ts'
import { ToyClock } from '../../engine/toy/clock.ts'
import { noting } from '../../support/fake-guards.ts'
import { someFacts, someInventory } from '../../support/some-facts.ts'

/** As `cilium-dbg bpf policy get --all -n` prints it. */
const maps = `Endpoint ID: 7
Path: /sys/fs/bpf/tc/globals/cilium_policy_00007

POLICY   DIRECTION   IDENTITY   PORT/PROTO   PROXY PORT   AUTH TYPE   BYTES   PACKETS   PREFIX
Allow    Ingress     0          ANY          NONE         disabled    0       0         0
Allow    Ingress     1          ANY          NONE         disabled    0       0         0
Allow    Ingress     4711       8080/TCP     NONE         disabled    0       0         24
Deny     Ingress     99         ANY          NONE         disabled    0       0         0
Allow    Egress      0          ANY          NONE         disabled    0       0         0


Endpoint ID: 8
Path: /sys/fs/bpf/tc/globals/cilium_policy_00008

Policy stats empty. Perhaps the policy enforcement is disabled?
`
const endpoint = (id: number, attachment: string, ingress: number[], state = 'ready') => ({
  id,
  status: {
    state,
    'external-identifiers': { 'cni-attachment-id': attachment },
    policy: { realized: { 'allowed-ingress-identities': ingress, 'allowed-egress-identities': [0] } },
  },
})
const about = { node: 's1', address: '', sentMs: 0, answeredMs: 0 }
const parse = (outputs: Record<string, string>) => {
  const ended = Object.entries(outputs).map(
    ([name, text]) => [name, { code: 0, stdout: Buffer.from(text), stderr: '' }] as const,
  )
  return endpointsFamily.parse(new Sections(new Map(ended)), about)
}

test('an endpoint is open to peers that the kernel allows on every port, and its policies do not', () => {
  const list = JSON.stringify([endpoint(7, 'c0:eth0', [1]), endpoint(8, '', [0], 'regenerating')])
  const pods = 'c0 /var/run/netns/cni-0 10.42.0.5 shop web uid\n'
  expect(parse({ 'endpoints.maps': maps, 'endpoints.list': list })?.[0].pod).toBe('sandbox c0')
  expect(parse({ 'endpoints.maps': maps, 'endpoints.list': list, 'endpoints.pods': pods })).toEqual([
    { id: 7, pod: 'shop/web', ready: true, opened: [{ direction: 'ingress', identity: 0 }], shut: [] },
    {
      id: 8,
      pod: null,
      ready: false,
      opened: [],
      shut: [
        { direction: 'ingress', identity: 0 },
        { direction: 'egress', identity: 0 },
      ],
    },
  ])
})

test('without an agent, and with a table that is not understood, nothing is known', () => {
  expect(parse({})).toBeNull()
  expect(parse({ 'endpoints.maps': 'no maps found\n', 'endpoints.list': '[]' })).toEqual([])
  expect(parse({ 'endpoints.maps': 'Endpoint 7\n', 'endpoints.list': '[]' })).toBeNull()
})

function openCluster() {
  const facts = someFacts()
  const { s1 } = facts.nodes
  if (!s1) throw new Error('no node s1')
  const agent = { name: 'cilium-a', startedMs: 0, waiting: null, restarts: 0, annotations: {} }
  Object.assign(facts.kube, { pods: [{ namespace: 'shop', name: 'web', startedMs: 0 }] })
  facts.kube.cilium.agents = ['s1', 's2'].map((node) => ({ ...agent, node, ready: node === 's1' }))
  s1.endpoints = [{ id: 7, pod: 'shop/web', ready: true, opened: [{ direction: 'ingress', identity: 0 }], shut: [] }]
  return { facts, s1 }
}

test('agents write the maps again where they differ, until none does', async () => {
  const { facts, s1 } = openCluster()
  const sent: string[] = []
  const run = async (command: Command) => {
    sent.push(describeCommand(command))
    // The first time does not help.
    if (sent.length === 2) s1.endpoints = []
    return { kind: 'exited', code: 0, stdout: '{}', stderr: '', durationMs: 1 }
  }
  const said: string[] = []
  const task = { ...noting(new Map()), say: (line: string) => void said.push(line) }
  const nodes = { get: (name: string) => ({ name, run }) }
  const world = { look: async () => facts, inventory: someInventory, nodes, clock: new ToyClock() }
  await settlePolicyMaps(world as unknown as World, task)
  expect(sent).toEqual(['[apply-policies-again]', '[apply-policies-again]'])
  expect(said[0]).toBe(
    "waiting for the policies of each pod: stale entries in Cilium's policy maps leave shop/web open",
  )
})

test('a node that joined during the run is not waited for: nobody can ask it', async () => {
  const { facts, s1 } = openCluster()
  s1.endpoints = []
  const [agent] = facts.kube.cilium.agents
  if (!agent) throw new Error('no agent')
  facts.kube.cilium.agents.push({ ...agent, node: 'new' })
  const look = async (_families: unknown, targets: readonly string[] = []) => {
    expect(targets).not.toContain('new')
    return facts
  }
  const world = { look, inventory: someInventory, clock: new ToyClock() } as unknown as World
  await settlePolicyMaps(world, noting(new Map()))
})

test('while the API does not answer, the maps are not taken for right', async () => {
  const { facts, s1 } = openCluster()
  s1.endpoints = []
  const { kube } = facts
  const silent = { ...facts, kube: { ...kube, reachable: false, cilium: { ...kube.cilium, agents: [] } } }
  expect(policyMapsFinding(silent).level).toBe('unknown')
  const [answers, asked] = [[silent], []]
  async function look(_families, targets = []) {
    asked.push(...targets)
    return answers.shift() ?? facts
  }
  await settlePolicyMaps({ look, inventory: someInventory, clock: new ToyClock() }, noting(new Map()))
  expect(asked).toEqual(['s1'])
})

test('verify blocks for an open pod, and does not know about a silent agent', () => {
  const { facts, s1 } = openCluster()
  expect(policyMapsFinding(facts)).toMatchObject({
    level: 'blocks',
    detail: "stale entries in Cilium's policy maps leave shop/web open",
  })
  s1.endpoints = [{ id: 7, pod: 'shop/web', ready: true, opened: [], shut: [{ direction: 'egress', identity: 5 }] }]
  expect(policyMapsFinding(facts).detail).toBe('allowed connections of shop/web are dropped')
  s1.endpoints = null
  expect(policyMapsFinding(facts).level).toBe('unknown')
  s1.endpoints = []
  expect(policyMapsFinding(facts).level).toBe('fine')
})

test.each([
  { ageMs: 60_000, fault: { ready: false }, level: 'blocks' },
  { ageMs: 60_000, fault: { shut: [{ direction: 'egress', identity: 0 }] }, level: 'blocks' },
  { ageMs: 2_000, fault: { ready: false, shut: [{ direction: 'egress', identity: 0 }] }, level: 'fine' },
  { ageMs: 2_000, fault: { opened: [{ direction: 'ingress', identity: 0 }] }, level: 'blocks' },
])('a pod that is starting may be shut, and never open: $fault after $ageMs ms', ({ ageMs, fault, level }) => {
  const facts = someFacts()
  const startedMs = Date.parse(facts.readAt) - ageMs
  Object.assign(facts.kube, { pods: [{ namespace: 'shop', name: 'web', startedMs }] })
  Object.assign(facts.kube.cilium, { agents: [{ node: 's1' }] })
  Object.assign(facts.nodes.s1, {
    endpoints: [{ id: 7, pod: 'shop/web', ready: true, opened: [], shut: [], ...fault }],
  })
  expect(policyMapsFinding(facts).level).toBe(level)
})
