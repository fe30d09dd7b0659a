import { expect, test } from 'vitest'
import type { Series } from '../../../src/evidence/baseline/evidence.ts'
import { podsToLookInto } from '../../../src/evidence/baseline/pod-networks.ts'
import { clusterFacts } from '../../traffic/probes/cluster-facts.ts'

const names = ['n1', 'n2'].flatMap((node) =>
  ['a', 'b', 'c', 'd', 'e'].map((name) => ({ name: `${name}-${node}`, node })),
)
const facts = clusterFacts(names.map((one) => ({ namespace: 'x', ...one })))

/** One letter for each attempt: `.` connects, `r` is refused. */
function one(from: string, address: string, letters: string, over: Partial<Series> = {}): Series {
  return {
    id: `${from}>y:80`,
    from,
    fromNode: from.slice(-2),
    to: 'y',
    toNode: null,
    address,
    port: 80,
    kind: 'tcp',
    sort: 'cross-node',
    fromSelected: false,
    toSelected: false,
    allowed: true,
    attempts: [...letters].map((letter, at) => [at * 500, 1, letter === '.' ? 'ok' : 'refused', null]),
    ...over,
  }
}
const look = (...series: Series[]) => {
  const { pods, destinations } = podsToLookInto(series, facts)
  return { pods: pods.map(({ name }) => name), destinations }
}

test('if nothing fails, the first pod of each node is chosen', () => {
  const series = names.map(({ name }) => one(`x/${name}`, '10.0.0.1', '....'))
  expect(look(...series)).toEqual({ pods: ['a-n1', 'a-n2'], destinations: ['10.0.0.1'] })
})

test('it chooses the pods that fail most, one that does not, and the addresses that fail', () => {
  const series = [
    one('x/a-n1', '10.0.0.1', 'r...'),
    one('x/b-n1', '10.0.0.2', '....'),
    one('x/c-n1', '10.0.0.3', 'rrr.'),
    one('x/d-n1', '10.0.0.4', 'rr..'),
    one('x/e-n1', 'example.org', 'rrrr'),
    one('x/a-n2', '10.0.0.2', '....'),
  ]
  expect(look(...series)).toEqual({
    pods: ['e-n1', 'c-n1', 'd-n1', 'b-n1', 'a-n2'],
    destinations: ['10.0.0.3', '10.0.0.4', '10.0.0.2'],
  })
})

test('denied pairs, connections from nodes, and unknown pods are left out', () => {
  expect(
    look(
      one('x/a-n1', '10.0.0.1', 'rrrr', { allowed: false }),
      one('node:n1', '10.0.0.1', 'rrrr'),
      one('x/gone-n1', '10.0.0.1', 'rrrr'),
      one('x/b-n1', '10.0.0.1', ''),
    ),
  ).toEqual({ pods: [], destinations: [] })
})
