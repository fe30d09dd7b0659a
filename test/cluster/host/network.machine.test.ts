import { describe, expect, test } from 'vitest'
import { collect } from '../../../src/collect/collect.ts'
import { machine } from '../../collect/machine.ts'
import { oddIp } from '../../support/odd-ip.ts'

const real = '/usr/bin/ip'
const bundled = '/var/lib/rancher/k3s/data/current/bin'
const links = `ip link add flannel.1 up type vxlan id 1 dstport 8472
  ip link add cni0 type bridge
  ip link add veth1 master cni0 type veth peer name eth0`

async function read(ip: string, setup = '') {
  const node = machine('n1', { programs: { ip }, setup: `${links}\n${setup}` })
  const clock = { nowMs: Date.now, sleep: () => Promise.resolve() }
  const { network } = await collect(node, ['network'], { address: '10.99.0.11', clock })
  const old = await node.run({ argv: ['sh', '-c', 'ip -d -j addr show'] })
  // Otherwise the stand-in would prove nothing.
  expect(() => JSON.parse(old.stdout)).toThrow()
  return network.links.map(({ name, kind, vxlanPort }) => `${name} ${kind} ${vxlanPort}`).sort()
}

describe.each([
  ['adds a word', 8472],
  ['crashes', null],
])('with an ip that %s on a VXLAN', (habit, port) => {
  const others = ['lo  null', 'veth1 veth null']
  const all = (port) => ['cni0 bridge null', 'eth0 veth null', `flannel.1 vxlan ${port}`, ...others]

  test('the links are read', async () => {
    expect(await read(oddIp(real)[habit])).toEqual(all(port))
  })

  test("K3s' own ip tells the port", async () => {
    expect(await read(oddIp(real)[habit], `mkdir -p ${bundled}; ln -s ${real} ${bundled}`)).toEqual(all(8472))
  })
})
