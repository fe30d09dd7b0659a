import { expect, test } from 'vitest'
import { clusterDevice } from '../../../src/cluster/host/cluster-device.ts'
import { mtuFits } from '../../../src/cluster/values/mtu-checks.ts'
import { nobodyInterferes } from '../../../src/moves/preflight/host-checks.ts'
import { someFacts, someInventory } from '../../support/some-facts.ts'

/** Reached over a public address, while the cluster has a private network with a smaller MTU. */
function publicAndPrivate() {
  const facts = someFacts()
  for (const { name, host, network } of Object.values(facts.nodes)) {
    const known = facts.kube.nodes.find((node) => node.name === name)
    const address = known?.internalIp.replace('192.168.77.', '10.0.0.') ?? ''
    if (known) known.internalIp = address
    host.uplink = { name: 'eth0', mtu: 1500, address: '203.0.113.11' }
    const link = { kind: '', up: true, master: null, vxlanPort: null }
    network.links.push({ ...link, name: 'enp7s0', mtu: 1450, addresses: [`${address}/32`] })
  }
  return facts
}

test("Cilium gets the device and the MTU of the cluster's own network", () => {
  const facts = publicAndPrivate()
  expect(clusterDevice(facts, 's1')).toEqual({ name: 'enp7s0', mtu: 1450, address: '10.0.0.11' })
  expect(mtuFits(facts, someInventory).map(({ level, detail }) => `${level} ${detail}`)).toContain(
    'fine 1450, and 1400 for pods inside the tunnel',
  )
  expect(clusterDevice(someFacts(), 's1')?.name).toBe('eth0')
})

test('programs in pods that reboot nodes or upgrade K3s are named, with the command that pauses them', () => {
  const facts = someFacts()
  const [pod] = facts.kube.pods
  if (pod === undefined) throw new Error('no pod')
  facts.kube.pods.push({ ...pod, namespace: 'kured', name: 'kured-x7k2p' })
  facts.kube.pods.push({ ...pod, namespace: 'system-upgrade', name: 'system-upgrade-controller-5d8f-abcde' })
  const found = nobodyInterferes.find(facts).filter(({ level }) => level === 'warns')
  expect(found.map(({ detail }) => detail)).toEqual([
    'kured/kured-x7k2p reboots nodes by itself',
    'system-upgrade/system-upgrade-controller-5d8f-abcde restarts K3s with a new version by itself',
  ])
  expect(found[1]?.fix).toContain('--replicas=0')
})
