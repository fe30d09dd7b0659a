import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join, resolve } from 'node:path'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { InputError } from '../../../src/base/errors.ts'
import { readSource } from '../../../src/inventory/init/source.ts'

let folder: string
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'init-'))
})
afterEach(() => rmSync(folder, { recursive: true }))

/** The hosts of the first file. */
function hostsOf(files: Readonly<Record<string, string>>) {
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, name)), { recursive: true })
    writeFileSync(join(folder, name), text)
  }
  const source = readSource(join(folder, Object.keys(files)[0] ?? ''))
  return source.kind === 'hosts' ? source.hosts : source.kind
}

test.each([
  ['192.168.1.11', '192.168.1.11', {}],
  ['root@s1.example.org:2222', 's1.example.org', { user: 'root', port: 2222 }],
  ['pi@[fd00::1]', 'fd00::1', { user: 'pi' }],
])('one server: %s', (from, address, ssh) => {
  expect(readSource(from)).toEqual({ kind: 'hosts', hosts: [{ name: null, address, ssh }] })
})

test.each(['hosts.ini', 'home/hosts', '-oProxyCommand=x', 'a:b:c'])('neither a file nor an address: %s', (from) => {
  expect(() => readSource(from)).toThrow(InputError)
})

test('a kubeconfig', () => {
  expect(hostsOf({ 'k3s.yaml': 'apiVersion: v1\nkind: Config\nclusters: []\nusers: []\n' })).toBe('kubeconfig')
})

describe('Ansible', () => {
  test("k3s-ansible's form: groups with variables for all", () => {
    const text = `---
k3s_cluster:
  children:
    agent:
      hosts:
        k3s-agent-1:
          ansible_host: 192.0.2.51
    server:
      hosts:
        k3s-server-0:
          ansible_host: 192.0.2.50
  vars:
    ansible_port: 22
    ansible_user: debian
    token: "mytoken"
    api_endpoint: "{{ groups['server'][0]] }}"
bootstrap:
  hosts:
    localhost:
      ansible_host: 127.0.0.1
`
    const ssh = { user: 'debian', port: 22 }
    expect(hostsOf({ 'inventory.yml': text })).toEqual([
      { name: 'k3s-server-0', address: '192.0.2.50', ssh },
      { name: 'k3s-agent-1', address: '192.0.2.51', ssh },
    ])
  })

  test("techno-tim's form: addresses, and variables in group_vars", () => {
    const hosts =
      '[master]\n192.0.2.[38:39]\n\n[node]\n192.0.2.41 # the new one\n\n[k3s_cluster:children]\nmaster\nnode\n'
    const vars = '---\nk3s_version: v1.30.2+k3s2\nansible_user: ansibleuser\nsystemd_dir: /etc/systemd/system\n'
    const ssh = { user: 'ansibleuser' }
    expect(hostsOf({ 'hosts.ini': hosts, 'group_vars/all.yml': vars })).toEqual(
      ['192.0.2.38', '192.0.2.39', '192.0.2.41'].map((address) => ({ name: address, address, ssh })),
    )
  })

  test('variables in the line of a host, of its group, and of a folder: the nearest wins', () => {
    const hosts = `
[local]
127.0.0.1 ansible_connection=local
[workers]
w1 ansible_host=192.0.2.31 ansible_ssh_private_key_file=~/.ssh/w1.pem
w2 ansible_host=192.0.2.32 ansible_ssh_user=admin
[k3s:children]
workers
[workers:vars]
ansible_user=ubuntu
ansible_ssh_common_args='-o StrictHostKeyChecking=no -o ProxyJump="me@192.0.2.1:2222"'
[all:vars]
ansible_user=root
ansible_port=2022
`
    const files = { hosts, 'group_vars/workers/ssh.yml': 'ansible_port: 2023', 'host_vars/w2.yml': 'ansible_user: pi' }
    const proxyJump = 'me@192.0.2.1:2222'
    const identityFile = '~/.ssh/w1.pem'
    expect(hostsOf(files)).toEqual([
      { name: 'w1', address: '192.0.2.31', ssh: { user: 'ubuntu', port: 2023, identityFile, proxyJump } },
      { name: 'w2', address: '192.0.2.32', ssh: { user: 'pi', port: 2023, proxyJump } },
    ])
  })

  test('several control planes, other machines, and a group that contains itself', () => {
    const hosts = `[db]
192.0.2.24
[master]
192.0.2.21
[additional_master]
192.0.2.22
[k3s_cluster:children]
master
additional_master
k3s_cluster
[k3s_cluster:vars]
ansible_ssh_user=vagrant
metallb_ip_range="192.0.2.2-192.0.2.10"
`
    expect(hostsOf({ hosts })).toEqual([
      { name: '192.0.2.21', address: '192.0.2.21', ssh: { user: 'vagrant' } },
      { name: '192.0.2.22', address: '192.0.2.22', ssh: { user: 'vagrant' } },
      { name: '192.0.2.24', address: '192.0.2.24', ssh: {} },
    ])
  })

  test('templates are not evaluated, and a ProxyCommand is named', () => {
    const text = `all:
  hosts:
    node[01:02]:
      ansible_user: "{{ lookup('env', 'USER') }}"
  vars:
    ansible_ssh_common_args: -o ProxyCommand="ssh -W %h:%p ubuntu@192.0.2.9"
`
    expect(hostsOf({ 'hosts.yaml': text })).toEqual(
      ['node01', 'node02'].map((name) => ({ name, address: name, ssh: {}, note: expect.stringContaining(name) })),
    )
  })

  test('a port in the name, merged variables, and a user in a vault', () => {
    const text = `all:
  hosts:
    s1.example.org:2222: { <<: &common { ansible_ssh_private_key_file: ~/.ssh/k3s }, ansible_user: !vault "$ANSIBLE_VAULT;1.1;AES256 61" }
    s2: { <<: *common, ansible_host: 192.0.2.12 }
`
    const identityFile = '~/.ssh/k3s'
    expect(hostsOf({ 'hosts.yaml': text })).toEqual([
      { name: 's1.example.org:2222', address: 's1.example.org', ssh: { port: 2222, identityFile } },
      { name: 's2', address: '192.0.2.12', ssh: { identityFile } },
    ])
  })

  test('a folder is refused with what to name instead', () => {
    expect(() => readSource(folder)).toThrow(`${folder} is a folder`)
  })

  test('no host but this machine', () => {
    expect(() => hostsOf({ hosts: '[all]\nlocalhost\n' })).toThrow(/names no hosts/)
  })
})

test('k3sup', () => {
  const text = '[{"hostname": "node-1", "ip": "192.0.2.102"}, {"hostname": "node-2", "ip": "192.0.2.103"}]'
  expect(hostsOf({ 'devices.json': text })).toEqual([
    { name: 'node-1', address: '192.0.2.102', ssh: {} },
    { name: 'node-2', address: '192.0.2.103', ssh: {} },
  ])
})

test('k0sctl', () => {
  const text = `kind: Cluster
spec:
  hosts:
    - role: worker
      ssh: { address: 192.0.2.2, keyPath: ~/.ssh/id_rsa, bastion: { address: 192.0.2.9, user: jump } }
    - role: controller
      ssh: { address: 192.0.2.1, user: core, port: 2222 }
    - role: worker
      openSSH: { address: s3.example.org, keyPath: keys/k0s }
    - role: worker
      localhost: { enabled: true }
`
  expect(hostsOf({ 'k0sctl.yaml': text })).toEqual([
    { name: null, address: '192.0.2.1', ssh: { user: 'core', port: 2222 } },
    {
      name: null,
      address: '192.0.2.2',
      ssh: { user: 'root', identityFile: '~/.ssh/id_rsa', proxyJump: 'jump@192.0.2.9:22' },
    },
    { name: null, address: 's3.example.org', ssh: { identityFile: resolve('keys/k0s') } },
  ])
})
