import { expect, test } from 'vitest'
import { aimOf, lookupOf, roleOf } from '../../bench/matrix/aim.ts'
import { cells, dimensionNames, dimensions, idOf } from '../../bench/matrix/cells.ts'
import { compare, describe, show } from '../../bench/matrix/compare.ts'
import { outcomeOf } from '../../bench/matrix/outcome.ts'
import { clientPods, serverPods, services } from '../../bench/matrix/workload.ts'

const those = (wanted) => cells.filter((cell) => Object.entries(wanted).every(([name, value]) => cell[name] === value))
const numbered = (names, net) => Object.fromEntries(names.map((name, at) => [name, `${net}.${at + 2}`]))
const addresses = {
  places: numbered([...serverPods, ...clientPods, "server's node", 'other node', 'outside', 'gateway'], '10.0.0'),
  clusterIps: numbered([...services.map(({ name }) => name), 'kube-dns'], '10.43.0'),
  roles: { '10.42.0.1': 'a gateway' },
}

test('every value of every dimension has cells, and every client meets every kind of Service', () => {
  for (const name of dimensionNames) expect(new Set(cells.map((cell) => cell[name]))).toEqual(new Set(dimensions[name]))
  for (const from of dimensions.from)
    for (const to of ['ClusterIP', 'NodePort', 'LoadBalancer', 'external IP'])
      for (const traffic of ['Cluster', 'Local'])
        for (const more of [{ affinity: 'ClientIP' }, { policy: 'ingress forbids', size: 'fragmented' }])
          expect(those({ from, to, traffic, ...more }), `${from} to ${to}`).not.toEqual([])
})

test('no two cells send the same', () => {
  const sent = cells.map((cell) => JSON.stringify([aimOf(cell, addresses), lookupOf(cell, addresses)]))
  expect(new Set(sent).size).toBe(cells.length)
})

test("a datagram at the nodes' MTU fills a packet of 1,500 bytes, in one direction", () => {
  const [request, answer] = those({ protocol: 'UDP', size: "nodes' MTU" }).map((cell) => aimOf(cell, addresses))
  expect(request).toMatchObject({ requestBytes: 1472, answerBytes: 72 })
  expect(answer).toMatchObject({ requestBytes: 72, answerBytes: 1472 })
})

test('a source is recorded as a role', () => {
  const [cell] = those({ from: 'pod on another node', policy: 'egress allows' })
  const sources = [addresses.places['caged-far'], '10.42.0.1', '10.43.0.2', '169.254.42.1']
  expect(sources.map((source) => roleOf(source, cell, addresses))).toEqual([
    'the client',
    'a gateway',
    'the ClusterIP',
    '169.254.42.1',
  ])
})

test('a Service sticks if all connections reach one pod', () => {
  const at = (server) => ({ server, source: '10.0.0.2', isAnswered: server !== undefined })
  const outcome = (...servers) => outcomeOf(servers.map(at), String)
  expect(outcome('a', 'a', 'a')).toEqual({ fate: 'arrives', sticks: true })
  expect(outcome('a', 'a', 'b')).toEqual({ fate: 'arrives', sticks: false })
  expect(outcome('a', undefined, 'a')).toEqual({ fate: 'arrives only sometimes', sticks: true })
  expect(outcome(undefined, undefined)).toEqual({ fate: 'lost' })
})

test('cells are described by the dimensions that matter', () => {
  expect(describe(those({ protocol: 'UDP', size: 'fragmented' }))).toEqual(['protocol: UDP; size: fragmented'])
  const two = [...those({ from: 'outside', to: 'host port' }), ...those({ from: 'its node', to: 'node' })]
  expect(describe(two)).toEqual(['from: outside; to: host port', 'from: its node; to: node'])
  expect(describe(cells)).toEqual(['every cell'])
})

const cluster = { hasCilium: true, ciliumServesServices: false }
const recording = (changed = [], outcome = {}) => ({
  cluster,
  cells: Object.fromEntries([
    ...cells.map((cell) => [idOf(cell), { fate: 'arrives', source: 'the client' }]),
    ...changed.map((cell) => [idOf(cell), outcome]),
  ]),
})

test('equal recordings have no difference, and another source is one', () => {
  expect(compare(recording(), recording(), '').unnamed).toEqual([])
  const changed = those({ from: 'outside', to: 'host port' })
  expect(show(compare(recording(), recording(changed, { fate: 'arrives', source: 'a gateway' }), ''))).toBe(
    `${cells.length} cells, ${changed.length} differ, ${changed.length} of them not named
NOT NAMED, ${changed.length} cells: arrives, seen from the client -> arrives, seen from a gateway
    from: outside; to: host port
`,
  )
})

test('a recording that lacks a cell is refused', () => {
  expect(() => compare(recording(), { cluster, cells: {} }, '')).toThrow(/lacks the cell/)
})
