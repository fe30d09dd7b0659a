import { expect, test } from 'vitest'
import { handoverFamily } from '../../../src/moves/in-place/facts.ts'
import { about, answered } from '../../collect/sections.ts'

const parsed = (...lines: string[]) => handoverFamily.parse(answered({ 'handover.state': lines.join('\n') }), about)
const look = (...results: string[]) =>
  `look ${JSON.stringify({ filterPriority: 0, tunnels: results.map((result, at) => ({ peer: `10.42.${at + 1}.1`, result })) })}`

test('a node that says nothing is in no handover, but one whose script failed is not taken for that', () => {
  expect(parsed()).toBeNull()
  expect(() => handoverFamily.parse(answered({ 'handover.state': { code: 2 } }), about)).toThrow(/exit code 2/)
})

test('all that a node says', () => {
  const links = ['bridged lxc0123456789ab', 'bridged veth01234567']
  const tunnels = [look('passed', 'stuck')]
  expect(
    parsed('keeper active', 'network flannel', 'decision cilium', 'committed', 'plugin', ...links, ...tunnels),
  ).toEqual({
    keeperRuns: true,
    network: 'flannel',
    decision: 'cilium',
    committed: true,
    adoptsPods: true,
    bridged: ['lxc0123456789ab', 'veth01234567'],
    tunnels: { '10.42.1.1': 'passed', '10.42.2.1': 'stuck' },
  })
})

test.each(['', 'switching'])('with the network "%s", a node is on neither', (word) => {
  expect(parsed('keeper activating', `network ${word}`, 'decision flannel')).toEqual({
    keeperRuns: false,
    network: null,
    decision: 'flannel',
    committed: false,
    adoptsPods: false,
    bridged: [],
    tunnels: {},
  })
})

test("a tunnel's result that is not understood is an error", () => {
  expect(() => parsed('keeper active', look('fine'))).toThrow()
})
