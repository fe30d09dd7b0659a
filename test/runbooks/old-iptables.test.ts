import { expect, test } from 'vitest'
import { firewallsNotBypassed, iptablesFitsRollback } from '../../src/cluster/cilium/old-iptables.ts'
import { someFacts, someInventory } from '../support/some-facts.ts'
import { both, flag, found, foundInPlace, on, onServers } from './spoiled.ts'

const nft = (version) => ({ version, backend: 'nft' })
const [old, recent, legacy] = [nft('1.8.7'), nft('1.8.11'), { version: '1.8.7', backend: 'legacy' }]
const has = (host, running = host, next = host) =>
  on('s2', (node) => {
    node.netfilter.programs = { host, running, next, reader: recent }
  })
const k3sOnDisk = (version) => on('s2', ({ k3s }) => Object.assign(k3s, { version }))
const k3sRunning = (kubeletVersion) => (facts) =>
  Object.assign(
    facts.kube.nodes.find(({ name }) => name === 's2'),
    { kubeletVersion },
  )
const k3sOf = (version) => both(k3sOnDisk(version), k3sRunning(version))
const told = (findings) =>
  findings
    .filter(({ id }) => id === 'iptables-beside-cilium')
    .map(({ level, target, fix }) => `${level} ${target}: ${fix}`)
    .join('\n')
function factsWith(spoil) {
  const facts = structuredClone(someFacts())
  spoil(facts)
  return facts
}

test.each([
  ['Ubuntu 22.04', has(old), /^blocks s2: .*iptables-legacy/],
  ['prefer-bundled-bin without a restart', has(old, old, recent), /^blocks s2: .*systemctl restart k3s$/],
  ['prefer-bundled-bin, removed since the start', has(old, recent, old), /^blocks s2: .*iptables-legacy/],
  ['a K3s whose PATH is not known', has(old, null, recent), /^unknown s2/],
  ['no version at all', has(null), /^unknown s2/],
  ['prefer-bundled-bin in force', has(old, recent, recent), /^$/],
  ['the legacy backend', has(legacy), /^$/],
  ['1.8.8', has(nft('1.8.8')), /^$/],
  ['1.8.10, whatever the PATH of K3s', has(nft('1.8.10'), null), /^$/],
  ['a kube-router that restores only its own chains', both(has(old), k3sOf('v1.36.8+k3s1')), /^$/],
  ['the release before it', both(has(old), k3sOf('v1.36.7+k3s1')), /^blocks s2: .*iptables-legacy/],
  [
    'an upgrade to it without a restart',
    both(has(old), k3sOnDisk('v1.36.8+k3s1')),
    /^blocks s2: .*systemctl restart k3s$/,
  ],
  ['an older K3s on disk', both(has(old), k3sRunning('v1.36.8+k3s1')), /^blocks s2: .*iptables-legacy/],
  ['no kube-router', both(has(old), onServers(flag('disable-network-policy', 'true'))), /^$/],
])('%s', (_, spoil, expected) => {
  expect(told(found(spoil))).toMatch(expected)
})

test('it blocks the move in place, and not the order that removes kube-router first', () => {
  expect(told(foundInPlace(factsWith(has(old)), someInventory))).toMatch(/^blocks s2/)
  expect(told(found(has(old), 'flannel-first'))).toBe('')
})

test('a rollback restarts K3s, so only the next start counts', () => {
  expect(told(iptablesFitsRollback(factsWith(has(old))))).toMatch(/^blocks s2/)
  expect(iptablesFitsRollback(factsWith(has(old, old, recent)))).toEqual([])
  expect(iptablesFitsRollback(factsWith(both(has(old), k3sOnDisk('v1.37.4+k3s1'))))).toEqual([])
})

test('beside Cilium, the firewall is off only with a kube-router that restores all rules', () => {
  const beside = on('s2', ({ netfilter }) =>
    Object.assign(netfilter.rulesets, { 'ip-nft': '*filter\n:CILIUM_INPUT - [0:0]\n' }),
  )
  const off = (version) => firewallsNotBypassed(factsWith(both(has(old), beside, k3sOf(version))), 'blocks').length
  expect(['v1.37.3+k3s1', 'v1.37.4+k3s1'].map(off)).toEqual([1, 0])
})
