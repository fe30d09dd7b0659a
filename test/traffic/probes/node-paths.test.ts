import { describe, expect, test } from 'vitest'
import type { Command, Node, Nodes } from '../../../src/access/ssh/node.ts'
import { choosePaths, readPaths } from '../../../src/traffic/probes/node-paths.ts'
import { someFacts, someInventory, someNode } from '../../support/some-facts.ts'

const cilium = someInventory.cilium

describe('the chosen ports', () => {
  const paths = choosePaths(someFacts(), cilium)
  const of = (from: string, to: string) =>
    paths.filter((one) => one.from === from && one.to === to).map(({ protocol, port }) => `${port}/${protocol}`)

  test('depend on the roles of both nodes', () => {
    const always = ['8473/udp', '4240/tcp', '0/icmp', '10250/tcp']
    expect(of('s1', 'a1')).toEqual(always)
    expect(of('a1', 's1')).toEqual([...always, '6443/tcp'])
    expect(of('s1', 's2')).toEqual([...always, '6443/tcp', '2379/tcp', '2380/tcp'])
    expect(of('s1', 's1')).toEqual([])
  })

  test('include the API address of the inventory, unless it is a name or a loopback', () => {
    const given = (k8sServiceHost: string) =>
      choosePaths(someFacts(), { ...cilium, values: { k8sServiceHost, k8sServicePort: 6443 } }).filter(
        ({ to }) => to === k8sServiceHost,
      )
    expect(given('192.168.0.45').map(({ from, port }) => [from, port])).toEqual(
      ['s1', 's2', 's3', 'a1'].map((name) => [name, 6443]),
    )
    expect(given('k8s.example')).toEqual([])
    expect(given('127.0.0.1')).toEqual([])
  })

  test('cover every node of a large cluster, but not every pair of nodes', () => {
    const names = Array.from({ length: 40 }, (_, index) => `n${index}`)
    const facts = {
      ...someFacts(),
      nodes: Object.fromEntries(names.map((name, index) => [name, someNode(name, index, 'agent')])),
    }
    const tried = choosePaths(facts, cilium).filter(({ port }) => port === 4240)
    expect(tried).toHaveLength(40 * 11)
    expect(new Set(tried.map(({ to }) => to)).size).toBe(40)
  })
})

describe('the results', () => {
  /** Two nodes. `say` gives the answer of each to any request. A text is an error, and null is silence. */
  async function between(say: (node: string, given: { paths?: object[] }) => object | string | null) {
    const facts = someFacts()
    facts.nodes = Object.fromEntries(Object.entries(facts.nodes).filter(([name]) => ['s1', 'a1'].includes(name)))
    const node = (name: string): Node => ({
      name,
      async run(command: Command) {
        expect(command.mode).toBe('read')
        const said = say(name, JSON.parse(String(command.stdin)))
        const ended = { stdout: '', stderr: '', durationMs: 1 }
        if (said === null) return { ...ended, kind: 'unknown', reason: 'lost' }
        if (typeof said === 'string') return { ...ended, kind: 'exited', code: 1, stderr: said }
        const answer = { listening: [], tried: [], hasLasted: true, arrived: [], ...said }
        return { ...ended, kind: 'exited', code: 0, stdout: `Welcome!\n${JSON.stringify(answer)}\n` }
      },
      connect: () => Promise.reject(new Error('no')),
      reconnect: () => Promise.resolve(),
    })
    const nodes: Nodes = { names: ['s1', 'a1'], get: node, close: async () => undefined }
    const paths = await readPaths(nodes, facts, cilium)
    return Object.fromEntries(
      paths.map((one) => [`${one.from} ${one.port}/${one.protocol}`, [one.outcome, one.listening, one.why]]),
    )
  }

  test('tell open, lost and refused ports apart', async () => {
    const found = await between((name, { paths = [] }) => ({
      listening: [{ protocol: 'udp', port: 8473 }, ...(name === 's1' ? [{ protocol: 'tcp', port: 4240 }] : [])],
      arrived: name === 'a1' ? [{ port: 8473, from: 's1' }] : [],
      tried: paths.map(({ id, port }) => ({ id, outcome: { 8473: 'sent', 4240: 'refused' }[port] ?? 'open' })),
    }))
    expect(found).toMatchObject({
      's1 8473/udp': ['open', true, null],
      'a1 8473/udp': ['lost', true, null],
      's1 4240/tcp': ['refused', false, null],
      'a1 4240/tcp': ['refused', true, null],
      's1 0/icmp': ['open', true, null],
      'a1 6443/tcp': ['open', true, null],
    })
  })

  test('say that a port was not tried if a node did not answer', async () => {
    const found = await between((name, { paths = [] }) =>
      name === 'a1'
        ? null
        : { tried: paths.flatMap(({ id, protocol }) => (protocol === 'udp' ? { id, outcome: 'sent' } : [])) },
    )
    expect(found['a1 10250/tcp']).toEqual(['not-tried', true, 'the first node did not answer'])
    expect(found['s1 8473/udp']).toEqual(['not-tried', false, 'the second node did not answer'])
    expect(found['s1 10250/tcp']).toEqual(['not-tried', true, 'the first node reported no result'])
  })

  test("say why a node can't try", async () => {
    const found = await between((name) => (name === 'a1' ? 'its CPU is neither amd64 nor arm64' : {}))
    expect(found['a1 10250/tcp']).toEqual([
      'not-tried',
      true,
      'the first node failed: its CPU is neither amd64 nor arm64',
    ])
  })
})
