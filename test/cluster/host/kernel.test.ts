import { execFileSync } from 'node:child_process'
import { expect, test } from 'vitest'
import { kernelFamily } from '../../../src/cluster/host/kernel.ts'
import { about, answered } from '../../collect/sections.ts'

const said = {
  'kernel.arch': 'x86_64\n',
  'kernel.config': '/boot/config-6.1.0-31-amd64\nCONFIG_BPF=y\nCONFIG_VXLAN=m\n',
  'kernel.modules': 'xt_socket\n',
  'kernel.mounts': 'cgroup2 /sys/fs/cgroup\nbpf /sys/fs/bpf\n',
  'kernel.sysctls': 'net.ipv4.conf.all.rp_filter 2\n',
  'kernel.late': { code: 0, text: '/etc/sysctl.d/zz.conf\n' },
  'kernel.writable': '',
  'kernel.drivers': 'eth0 vmxnet3\n',
}

test('all facts are read', () => {
  expect(kernelFamily.parse(answered(said), about)).toEqual({
    arch: 'x86_64',
    config: { file: '/boot/config-6.1.0-31-amd64', options: { BPF: 'y', VXLAN: 'm' } },
    missingModules: ['xt_socket'],
    mounts: [
      { type: 'cgroup2', path: '/sys/fs/cgroup' },
      { type: 'bpf', path: '/sys/fs/bpf' },
    ],
    sysctls: { 'net.ipv4.conf.all.rp_filter': '2' },
    lateRpFilter: ['/etc/sysctl.d/zz.conf'],
    sysctlWritable: true,
    endsSockets: false,
    drivers: { eth0: 'vmxnet3' },
  })
})

test('a kernel ends sockets if it has all three options, also as modules', () => {
  const config = '/boot/config\nCONFIG_INET_DIAG=m\nCONFIG_INET_UDP_DIAG=m\nCONFIG_INET_DIAG_DESTROY=y\n'
  expect(kernelFamily.parse(answered({ ...said, 'kernel.config': config }), about).endsSockets).toBe(true)
})

test('a missing configuration is null, not empty', () => {
  const without = { ...said, 'kernel.config': '\n', 'kernel.late': { code: 1 }, 'kernel.writable': { code: 1 } }
  expect(kernelFamily.parse(answered(without), about)).toMatchObject({
    config: null,
    lateRpFilter: [],
    sysctlWritable: false,
  })
})

const [gateway, local] = ['default via 10.42.0.1 dev eth0', 'local 10.42.0.5 dev eth0 table local proto kernel']
const ofFlannel = [
  gateway,
  '10.42.0.0/24 dev eth0 proto kernel scope link src 10.42.0.5',
  '10.42.0.0/16 via 10.42.0.1 dev eth0',
  local,
]
const ofVpn = '10.8.0.0/24 dev tun0 proto kernel scope link src 10.8.0.1'

test.each([
  ["only flannel's routes", ofFlannel, []],
  ['a route to a VPN', [...ofFlannel, ofVpn], ['10.42.0.5']],
  ['a route through another pod', [...ofFlannel, '10.9.0.0/24 via 10.42.0.7 dev eth0'], ['10.42.0.5']],
  ["a route to a VPN beside Cilium's", [gateway, '10.42.0.1 dev eth0 scope link', local, ofVpn], []],
])('the routing pods of a node whose pod has %s', (_, routes, found) => {
  const stubs = 'nsenter() { echo "$routes"; }; emit() { [ "$1" != kernel.routing-pods ] || "$2" | sort -u; }'
  const env = { PATH: process.env.PATH, routes: routes.join('\n') }
  const text = execFileSync('sh', ['-c', `${stubs}\n${kernelFamily.script}`], { env, encoding: 'utf8' })
  expect(kernelFamily.parse(answered({ ...said, 'kernel.routing-pods': text }), about).routingPods).toEqual(found)
})

test('a node without nsenter says that it could not read the routing pods', () => {
  const kernel = kernelFamily.parse(answered({ ...said, 'kernel.routing-pods': { code: 1, text: '' } }), about)
  expect([kernel.routingPods, kernel.routingUnread]).toEqual([undefined, true])
})
