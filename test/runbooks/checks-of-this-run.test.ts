/** A finding speaks of the runbook and the network at hand, also when it is fine. */

import { expect, test } from 'vitest'
import { toolVersion } from '../../src/base/version.ts'
import { keepInventory } from '../support/kept-facts.ts'
import { runningOn } from '../support/on-network.ts'
import { judgedIn, moveInPlace } from '../support/rules.ts'
import { both, foundInPlace, on, values } from './spoiled.ts'

function said(backend: string, spoil = both()): string {
  const [facts, inventory] = [runningOn(backend), structuredClone(keepInventory)]
  // The ports that were tried are those of VXLAN.
  facts.paths = []
  spoil(facts, inventory)
  return foundInPlace(facts, inventory)
    .map(({ level, title, detail, fix = '' }) => `${level} ${title}: ${detail} ${fix}`)
    .join('\n')
}

const withVxlanTrouble = on('s1', ({ kernel, network }) => {
  Object.assign(kernel, { drivers: { eth0: 'vmxnet3' }, missingModules: ['vxlan'] })
  network.udpPorts.push(8473, 51871)
})

test('host-gw has no tunnel, so nothing is said of one', () => {
  const withTunnel = said('vxlan', withVxlanTrouble)
  for (const text of [/blocks .*8473/, /not installed: vxlan/, /vmxnet3/]) expect(withTunnel).toMatch(text)
  expect(said('host-gw', withVxlanTrouble)).not.toMatch(/8473|51871|vxlan|flannel\.1/i)
})

test.each([
  ['wireguard-native', undefined, true],
  ['wireguard-native', toolVersion(), true],
  ['wireguard-native', '0.29.3', false],
  ['vxlan', undefined, false],
  ['host-gw', undefined, false],
])('with %s, and a run begun by %s, the owner must accept that WireGuard is untested: %s', (backend, release, must) => {
  const facts = runningOn(backend)
  const begun = release && { toolVersion: release }
  const found = judgedIn('handover-fits', moveInPlace, facts, { inventory: keepInventory, begun })
  expect(found.flatMap(({ accept = [] }) => accept).includes('wireguard-untested')).toBe(must)
})

test('WireGuard has its own port, interface and overhead', () => {
  for (const words of ['cni0 or flannel-wg', 'UDP 8473 and 51871', '1355 for pods'])
    expect(said('wireguard-native')).toMatch(words)
  expect(said('wireguard-native', withVxlanTrouble)).toMatch(/blocks .*UDP port 51871/)
  expect(said('wireguard-native', withVxlanTrouble)).not.toMatch(/vmxnet3|flannel\.1/)
})

test('the move in place calls no range free, and recommends no key that it refuses', () => {
  const text = said('vxlan', values({ kubeProxyReplacement: true, policyAuditMode: true }))
  expect(text).toMatch(/blocks .*kubeProxyReplacement is true/)
  expect(text).not.toMatch(/range and tunnel port are free|cilium\.(kubeProxyReplacement|auditPolicies)/)
})
