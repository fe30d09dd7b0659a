import { existsSync, readdirSync, readFileSync, readlinkSync } from 'node:fs'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { cable, down, find, type Lab, list, power, up } from '../../src/lab/lab.ts'
import { takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'
import { addVlans, vlansDuring } from './support/vm/vlans.ts'

// A container and a virtual machine, without K3s.
const name = 'vm'
let lab: Lab
const qemu = () => `/proc/${find(name).nodes[1]?.pid}`
const isReached = async () => (await lab.exec('s1', ['timeout', '10', 'bash', '-c', ': < /dev/tcp/a1/22'])).code === 0

beforeAll(async () => {
  await takeDown(name)
  const k3s = { binary: '/bin/true', archives: [] }
  lab = await up({ name, servers: 1, agents: 1, cluster: false, k3s, vm: new Map([['a1', 'debian-12']]) })
})
afterAll(() => takeDown(name))

test('it boots Linux 6.1 with its options and modules, and nothing fails', async () => {
  const said = await onNode(lab, 'a1', 'uname -r; test -s /boot/config-$(uname -r) && modprobe vxlan')
  expect(said).toMatch(/^6\.1\./)
  expect(list().find((one) => one.name === name)?.nodes[1]?.vm?.kernel).toBe(said.trim())
  expect(await onNode(lab, 'a1', 'systemctl is-system-running --wait')).toBe('running\n')
  expect(await lab.exec('a1', ['sh', '-c', 'cat; exit 7'], { stdin: "it's" })).toMatchObject({
    code: 7,
    stdout: "it's",
  })
})

test('QEMU has no privileges, and neither the files, the processes nor the network of this machine', () => {
  const status = readFileSync(`${qemu()}/status`, 'utf8')
  for (const line of [/^Uid:(\t65533){4}$/m, /^CapBnd:\t0+$/m, /^NoNewPrivs:\t1$/m, /^Seccomp:\t2$/m])
    expect(status).toMatch(line)
  expect(readdirSync(`${qemu()}/root`).filter((one) => !/^(bin|lib|lib64|usr)$/.test(one))).toEqual(['dev', 'vm'])
  expect(readFileSync(`${qemu()}/mounts`, 'utf8')).toMatch(/ \/usr \S+ ro,nosuid/)
  for (const kind of ['net', 'pid', 'ipc'])
    expect(readlinkSync(`${qemu()}/ns/${kind}`)).not.toBe(readlinkSync(`/proc/self/ns/${kind}`))
})

test('it has VLANs, and their other end notices one that is down', async () => {
  await addVlans(lab, 'a1')
  await onNode(lab, 'a1', 'ip link set eth0.200 down')
  const figures = await vlansDuring(lab, 'a1', isReached)
  expect(figures.map(({ sent, lostAt }) => lostAt.length / sent)).toEqual([0, 1])
})

test('it is cut off, and reached again', async () => {
  await cable(name, 'a1', 'out')
  expect(await isReached()).toBe(false)
  expect(list().find((one) => one.name === name)?.nodes[1]?.faults).toEqual(['cut-off'])
  await expect(cable(name, 'a1', 'out')).rejects.toThrow('a1 is already cut off')
  await cable(name, 'a1', 'in')
  expect(await isReached()).toBe(true)
})

test('a power failure keeps what was synced', async () => {
  await onNode(lab, 'a1', 'echo kept > /etc/kept; sync; echo lost > /run/lost')
  await power(name, 'a1', 'off')
  await expect(lab.exec('a1', ['true'])).rejects.toThrow('a1 is off')
  await expect(cable(name, 'a1', 'out')).rejects.toThrow('a1 is off')
  await power(name, 'a1', 'on')
  expect(await onNode(lab, 'a1', 'cat /etc/kept; test ! -e /run/lost')).toBe('kept\n')
})

test('it goes with its lab', async () => {
  const process = qemu()
  await down(name)
  expect(existsSync(`${process}/root`)).toBe(false)
  expect(existsSync(lab.stateDir)).toBe(false)
})
