import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { parse } from 'yaml'
import { node as kubeNode } from '../../../src/access/kube/objects.ts'
import { InputError } from '../../../src/base/errors.ts'
import { bestRelease } from '../../../src/cluster/cilium/releases.ts'
import {
  type ClusterNode,
  checkedText,
  clusterNode,
  draftInventory,
  inventoryText,
} from '../../../src/inventory/init/draft.ts'
import { parseInventory } from '../../../src/inventory/parse.ts'

const example = readFileSync(new URL('../../../inventory/example.yaml', import.meta.url), 'utf8')
const nodes: ClusterNode[] = parse(example).nodes.map(
  ({ name, role, address }: { name: string; role: 'server' | 'agent'; address: string }) => ({
    name,
    role,
    addresses: [address, name],
    internalIp: address,
    ready: true,
    labels: {},
  }),
)

const draftOf = (nodes, hosts) => draftInventory('home', nodes, hosts, bestRelease)

test("a cluster that ssh reaches without settings: the example's text", () => {
  const text = inventoryText(draftOf(nodes.toReversed(), []))
  expect(text).toBe(example)
})

test('settings that all nodes share stand once, the others at their node', () => {
  const draft = draftOf(nodes, [
    { name: 's1', address: 's1.example.org', ssh: { user: 'pi', port: 2222 } },
    { name: null, address: '192.168.1.12', ssh: { user: 'pi' } },
    { name: 'db', address: '192.168.1.99', ssh: { user: 'postgres' } },
  ])
  expect(draft.ssh).toEqual({ user: 'pi' })
  expect(draft.nodes).toEqual([
    { name: 's1', role: 'server', address: 's1.example.org', ssh: { port: 2222 } },
    { name: 's2', role: 'server', address: '192.168.1.12' },
    { name: 's3', role: 'server', address: '192.168.1.13' },
    { name: 'a1', role: 'agent', address: '192.168.1.21' },
  ])
  const text = inventoryText(draft)
  expect(parseInventory(Buffer.from(text), 'inventory.yaml').nodes[0]?.ssh).toEqual({ port: 2222 })
})

test("the user of the one server that was named is every node's", () => {
  const draft = draftOf(nodes, [{ name: null, address: 'vip.example.org', ssh: { user: 'pi' } }])
  expect(draft).toMatchObject({ ssh: { user: 'pi' }, nodes: nodes.map(({ addresses: [address] }) => ({ address })) })
})

function refusalWith(twin: Partial<ClusterNode>) {
  const all = [...nodes, { ...nodes[0], name: 'old', ...twin } as ClusterNode]
  try {
    return checkedText(draftOf(all, []), all)
  } catch (error) {
    return error instanceof InputError ? `${error.message}\n${error.context.next}` : error
  }
}

test('the dead Node of a renamed host is named, with the command that deletes it', () => {
  expect(checkedText(draftOf(nodes, []), nodes)).toBe(example)
  expect(refusalWith({ ready: false })).toMatch(
    /\nold is not Ready, and has the address 192.168.1.11 of s1\n.*Delete it: kubectl delete node old$/,
  )
})

test('a renamed server keeps its member of etcd', () => {
  expect(refusalWith({ ready: false, labels: { 'node-role.kubernetes.io/etcd': 'true' } })).toMatch(
    /: kubectl label node old node-role.kubernetes.io\/etcd- && kubectl delete node old$/,
  )
})

test('other Nodes that make no inventory are named, and no line of a file that does not exist', () => {
  expect(refusalWith({})).toMatch(/Nodes:\ns1: old has the address 192.168.1.11 too/)
})

test('a node as the API shows it', () => {
  const items = parse(
    readFileSync(new URL('../../fixtures/k3s-1.21.3/A-running/kube/nodes.yaml', import.meta.url), 'utf8'),
  ).items
  const [first] = items.map((item: unknown) => clusterNode(kubeNode.parse(item)))
  expect(first).toMatchObject({
    name: 'k1',
    role: 'server',
    ready: true,
    addresses: [expect.stringMatching(/^[\d.]+$/), 'k1'],
  })
})

test.each([
  ['v1.37.1+k3s1', '6.1.0', '1.20.6'],
  ['v1.36.1+k3s1', '6.1.0', '1.20.6'],
  ['v1.33.4+k3s1', '6.1.0', '1.20.6'],
  ['v1.32.9+k3s1', '6.1.0', '1.19.12'],
  ['v1.30.4+k3s1', '6.1.0', '1.18.18'],
  ['v1.32.9+k3s1', '5.4.0', '1.17.18'],
])('%s on Linux %s moves in place to Cilium %s', (kubernetes, kernel, version) => {
  expect(draftOf([{ ...nodes[0], kubernetes, kernel }], []).cilium).toEqual({ version, podCidr: 'keep' })
})
