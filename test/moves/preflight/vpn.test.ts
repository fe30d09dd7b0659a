import { expect, test } from 'vitest'
import { clusterDevice } from '../../../src/cluster/host/cluster-device.ts'
import type { Facts } from '../../../src/model/facts/facts.ts'
import { both, flag, found } from '../../runbooks/spoiled.ts'
import { someFacts } from '../../support/some-facts.ts'

/** The nodes' addresses are on a VPN's device, and flannel uses it. */
const inside =
  (device: string, ...rules: string[]) =>
  (facts: Facts) => {
    for (const [index, kubeNode] of facts.kube.nodes.entries()) {
      const node = facts.nodes[kubeNode.name]
      if (!node) continue
      kubeNode.internalIp = `100.64.0.${index + 1}`
      const link = { name: device, kind: 'tun', up: true, mtu: 1280, master: null, vxlanPort: null }
      node.network.links.push({ ...link, addresses: [`${kubeNode.internalIp}/32`] })
      node.network.rules.push(...rules)
      flag('flannel-iface', device)(node)
    }
  }
const tailscale = ['5210:\tfrom all fwmark 0x80000/0xff0000 lookup main', '5270:\tfrom all lookup 52']

test('flannel inside a VPN with an MTU of 1280 passes, and Cilium gets that device', () => {
  expect(found(inside('wg0'))).toEqual(found(both()))
  const facts = someFacts()
  inside('wg0')(facts)
  expect(clusterDevice(facts, 's1')).toMatchObject({ name: 'wg0', mtu: 1280 })
})

test("Tailscale's packet mark blocks, until the advice is followed", () => {
  expect(found(inside('tailscale0', ...tailscale))).toContainEqual(
    expect.objectContaining({
      accept: ['tunnel-leaves-vpn:s1'],
      fix: expect.stringContaining(
        'on s1, now and at every boot: ip rule add fwmark 0x400/0xf00 lookup 52 priority 5199',
      ),
    }),
  )
  const followed = inside('tailscale0', '5199:\tfrom all fwmark 0x400/0xf00 lookup 52', ...tailscale)
  expect(found(followed)).toEqual(found(both()))
})
