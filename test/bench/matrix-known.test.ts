import { readdirSync, readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { cells, idOf } from '../../bench/matrix/cells.ts'
import { compare } from '../../bench/matrix/compare.ts'
import { knownDifferences } from '../../bench/matrix/known.ts'

const beside = { hasCilium: true, ciliumServesServices: false }
const without = { hasCilium: true, ciliumServesServices: true, routesNatively: true }
const overIpv6 = { ...beside, isIpv6: true }
const atSockets = { ...without, balancesInPods: true, lacksServiceLb: true, isForPool: true }
const allKnown = [atSockets, overIpv6, { ...without, usesDsr: true }, { ...without, routesNatively: false }].flatMap(
  knownDifferences,
)
const allWords = [...new Set(allKnown.map(({ words }) => words))]
const wholePlan = allWords.join('\n')
const seen = (source, fate = 'arrives') => ({ fate, source })
const lost = { fate: 'lost' }

/** The cells that the plan named, if all went from `before` to `after`. */
function named(before, after, cluster, plan = wholePlan) {
  const all = (outcome) => ({ cluster, cells: Object.fromEntries(cells.map((cell) => [idOf(cell), outcome])) })
  return [...compare(all(before), all(after), plan).named.values()].flat().map(({ cell }) => cell)
}

test('a known difference counts only if the plan has its words, in whatever lines', () => {
  const pings = (plan) => named(seen('the client'), lost, beside, plan)
  expect(pings('')).toEqual([])
  const found = pings('  afterwards   pods lose multicast, broadcast and fragmented\n               pings')
  expect(new Set(found.map(({ protocol, size }) => `${protocol} ${size}`))).toEqual(
    new Set(["ICMP nodes' MTU", 'ICMP fragmented', 'UDP small']),
  )
  expect(found.filter(({ protocol, to }) => protocol === 'UDP' && to !== 'multicast')).toEqual([])
})

test('back on flannel, no difference is known', () => {
  expect(named(seen('the client'), lost, { hasCilium: false, ciliumServesServices: false })).toEqual([])
})

test('a new fate and a new source each need their words', () => {
  const [before, after] = [seen('the other node', 'arrives after MTU discovery'), seen('the client')]
  expect(named(before, after, beside, 'accept larger packets')).toEqual([])
  expect(named(before, after, beside, 'accept larger packets; pods see other source addresses')).not.toEqual([])
})

test.each([beside, without, overIpv6])('no words excuse the faults that matter most: %o', (cluster) => {
  const forbidden = named(lost, seen('the client'), cluster).filter(({ policy }) => policy.endsWith('forbids'))
  expect(forbidden.filter(({ from }) => from !== 'its node')).toEqual([])

  const closed = named(seen('the client'), lost, cluster).filter(
    (cell) => cell.policy === 'none' && cell.protocol !== 'ICMP',
  )
  expect(
    closed.filter(({ to }) => ['pod', 'headless', 'NodePort', 'host port', 'node', 'outside'].includes(to)),
  ).toEqual([])
  expect(
    closed.filter(({ from, to, size }) => from === 'outside' && to !== 'ClusterIP' && size !== "nodes' MTU"),
  ).toEqual([])

  const hidden = named(seen('the client'), seen('the other node'), cluster)
  expect(hidden.filter(({ from, to }) => from === 'outside' || ['pod', 'ClusterIP'].includes(to))).toEqual([])

  expect(named({ fate: 'arrives', sticks: true }, { fate: 'arrives', sticks: false }, cluster)).toEqual([])
})

test('with native routing beside kube-proxy, only a loss at a Local NodePort is excused', () => {
  const excused = (before, after) =>
    named(
      before,
      after,
      { ...beside, routesNatively: true },
      "pods may get no answer at another node's NodePort of a Service with externalTrafficPolicy: Local",
    )
  expect(excused(seen('the client'), lost)).not.toEqual([])
  expect(excused(lost, seen('the client'))).toEqual([])
  for (const fate of ['name not found', 'handshake only', 'arrives after a lost SYN'])
    expect(excused({ fate: 'arrives' }, { fate })).toEqual([])
})

test('with a pool, no words excuse a loss at its address, and none lets another client past a policy', () => {
  const closed = named(seen('the client'), lost, atSockets)
  expect(closed.filter(({ to, protocol }) => protocol !== 'ICMP' && to === 'LoadBalancer')).toEqual([])
  const opened = named(lost, seen('the client'), atSockets).filter(({ policy }) => policy.endsWith('forbids'))
  expect(new Set(opened.map(({ from }) => from))).toEqual(new Set(['the pod itself', 'its node']))
})

test('the product has all these words', () => {
  const folder = new URL('../../src/', import.meta.url)
  const files = readdirSync(folder, { recursive: true }).filter((file) => file.endsWith('.ts'))
  const source = files.map((file) => readFileSync(new URL(file, folder), 'utf8')).join('\n')
  expect(allWords.filter((words) => !source.includes(words))).toEqual([])
})

test('each other source address that the plan excuses has its row in the manual', () => {
  const page = readFileSync(new URL('../../docs/traffic.md', import.meta.url), 'utf8')
  const rows = allKnown.filter(({ words }) => words === 'pods see other source addresses').map(({ row }) => row)
  expect(new Set(rows).size).toBeGreaterThan(1)
  expect(rows.filter((row) => !page.includes(`\n| ${row}`))).toEqual([])
})

test('"other source addresses" excuses no change of source that the manual lacks', () => {
  const [flannel, gateway] = [seen("flannel's address on the other node"), seen("the pods' gateway on the other node")]
  const elsewhere = seen("the pods' gateway on the server's node")
  const isDirect = ({ to }) => ['pod', 'headless', 'ClusterIP'].includes(to)
  expect(named(flannel, gateway, beside).filter(isDirect)).not.toEqual([])
  // Another node masquerades than before.
  for (const cluster of [beside, without]) expect(named(flannel, elsewhere, cluster).filter(isDirect)).toEqual([])
  expect(
    named(flannel, elsewhere, beside).filter(({ from, to }) => from === 'outside' && to !== 'LoadBalancer'),
  ).toEqual([])
  // A pod is hidden behind a node on which it does not run.
  const hidden = named(seen('the client'), elsewhere, beside)
  expect(hidden.filter(({ from, to }) => from === 'pod on another node' && to !== 'LoadBalancer')).toEqual([])
})
