import { expect, test } from 'vitest'
import type { KubeFacts } from '../../../src/access/kube/facts.ts'
import { allWaves, numberedWaves, serviceHosts, waveRule, waves } from '../../../src/model/steps/waves.ts'
import { wavesOf } from '../../../src/moves/stages/stage.ts'
import { nodeNames } from '../../simulator/cluster/make.ts'
import { someInventory } from '../../support/some-facts.ts'

function cluster(servers: number, agents: number, canary = agents > 0 ? 'a1' : 's1') {
  const nodes = nodeNames({ servers, agents }).map((name) => ({
    name,
    role: name.startsWith('s') ? ('server' as const) : ('agent' as const),
    address: name,
    ssh: {},
  }))
  return { ...someInventory, nodes, canary, lifeboat: `s${servers}` }
}

const agentWaves = (agents: number, { limit = Number.POSITIVE_INFINITY, hosts = [] as string[][], done = 0 } = {}) =>
  allWaves(waveRule(cluster(1, agents), limit), nodeNames({ servers: 0, agents }).slice(done), done, hosts)
const sizes = (some: readonly string[][]) => some.map(({ length }) => length)
const text = (some: readonly { nodes: readonly string[] }[]) => some.map(({ nodes }) => nodes.join(' ')).join(' | ')

test.each([
  [1, [1]],
  [4, [1, 2, 1]],
  [10, [1, 2, 4, 3]],
  [100, [1, 2, 8, 32, 34, 23]],
  [250, [1, 2, 8, 32, 84, 84, 39]],
])('%d agents go in waves of %j', (agents, expected) => {
  expect(sizes(agentWaves(agents))).toEqual(expected)
})

test('a limit makes waves smaller, and never larger', () => {
  expect(sizes(agentWaves(4, { limit: 1 }))).toEqual([1, 1, 1, 1])
  expect(sizes(agentWaves(20, { limit: 5 }))).toEqual([1, 2, 5, 5, 5, 2])
  expect(agentWaves(100, { limit: 100 })).toEqual(agentWaves(100))
})

test('a resume goes on with the waves that were left', () => {
  expect(agentWaves(100, { done: 11 })).toEqual(agentWaves(100).slice(3))
})

test('the canary goes first, and servers alone, the lifeboat last (P4)', () => {
  expect(text(numberedWaves(waveRule(cluster(5, 3, 'a2'))))).toBe('a2 | a1 a3 | s1 | s2 | s3 | s4 | s5')
  expect(text(numberedWaves(waveRule({ ...cluster(3, 2, 's2'), lifeboat: 's1' })))).toBe('s2 | a1 a2 | s3 | s1')
  expect(text(numberedWaves(waveRule(cluster(1, 0))))).toBe('s1')
})

test('a node waits if its wave would have all hosts of a Service, and another takes its place', () => {
  expect(agentWaves(5, { hosts: [['a2', 'a3']] })).toEqual([['a1'], ['a2', 'a4'], ['a3', 'a5']])
  expect(agentWaves(4, { hosts: [['a2', 'a3', 's1']] })).toEqual([['a1'], ['a2', 'a3'], ['a4']])
})

test('with a Service on every pair of nodes, each still has its turn', () => {
  const names = nodeNames({ servers: 0, agents: 6 })
  const hosts = names.flatMap((one, at) => names.slice(at + 1).map((other) => [one, other]))
  expect(agentWaves(6, { hosts })).toEqual(names.map((name) => [name]))
})

test("only a Service's ready pods count as its hosts", () => {
  const pod = (node: string, app: string, more = {}) => ({
    namespace: 'shop',
    labels: { app },
    node,
    ready: true,
    ...more,
  })
  const pods = [
    pod('a1', 'web'),
    pod('a2', 'web'),
    pod('a3', 'web', { ready: false }),
    pod('a4', 'web', { terminating: true }),
    pod('a5', 'web', { namespace: 'other' }),
    pod('a1', 'db'),
    pod('a1', 'db'),
  ]
  const services = [{ app: 'web' }, { app: 'db' }, { app: 'none' }, {}].map((selector) => ({
    namespace: 'shop',
    selector,
  }))
  expect(serviceHosts({ pods, services } as unknown as KubeFacts)).toEqual([['a1', 'a2']])
})

test('a stage of a run of 0.18.0 keeps its numbered waves, whatever the limit is', () => {
  const inventory = { ...cluster(5, 15), maxWaveSize: 1 }
  const ofRun = (toolVersion: string) =>
    text(wavesOf({ inventory, begun: { toolVersion, steps: [] } } as never, {} as never))
  const former = 'a1 | a2 a3 | a4 a5 a6 a7 | a8 a9 a10 a11 | a12 a13 a14 a15 | s1 s2 | s3 s4 | s5'
  expect([text(waves({ inventory })), ofRun('0.18.0')]).toEqual([former, former])
  expect(ofRun('0.19.0')).toBe('a1 | a2 a3 | a4 a5 a6 a7 a8 | a9 a10 a11 a12 a13 | a14 a15 | s1 | s2 | s3 | s4 | s5')
})
