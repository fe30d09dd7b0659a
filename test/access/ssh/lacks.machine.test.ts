/** What only the person's ssh can do, with nothing about it in the inventory. */
import { execFileSync, spawn } from 'node:child_process'
import { existsSync, rmSync } from 'node:fs'
import { expect, onTestFinished, test } from 'vitest'
import { HostKeyError } from '../../../src/access/ssh/errors.ts'
import { hasHardwareKey } from '../../../src/access/ssh/lacks.ts'
import { neverMs } from '../../support/never.ts'
import { keygen, reach, realSshd, someKeys } from './real-sshd.ts'

const hello = { argv: ['echo', 'in'], mode: 'read', timeoutMs: neverMs }

function onlyCertificates(keys, validity = '-5m:+1h') {
  keygen('-s', keys.path('ca'), '-I', 'me', '-n', 'root', '-V', validity, keys.path('id.pub'))
  return ['AuthorizedKeysFile none', `TrustedUserCAKeys ${keys.path('ca.pub')}`]
}

function hostCertificate(keys, name: string) {
  keygen('-s', keys.path('ca'), '-I', 'n1', '-h', '-n', name, keys.path('host.pub'))
  const knownHostsFile = [keys.write('known', `@cert-authority * ${keys.publicKey('ca')}\n`)]
  return { settings: [`HostCertificate ${keys.path('host-cert.pub')}`], ssh: { knownHostsFile, hostKey: undefined } }
}

const needs = {
  'your certificate': (keys) => ({ settings: onlyCertificates(keys) }),
  'host certificates': (keys) => hostCertificate(keys, '127.0.0.1'),
  "the host's algorithms": () => ({ settings: ['KexAlgorithms sntrup761x25519-sha512@openssh.com'] }),
  'a binary list of revoked host keys'(keys) {
    keygen('-k', '-f', keys.path('revoked'), keys.path('ca.pub'))
    return { settings: [], ssh: { configFile: keys.write('config', `RevokedHostKeys ${keys.path('revoked')}\n`) } }
  },
}

test.each(Object.keys(needs))('ssh takes over for %s, says so once, and is not second again', async (what) => {
  const keys = someKeys()
  const { settings, ssh } = needs[what](keys)
  const server = await realSshd(keys, settings)
  const { nodes, node, notes } = reach(['n1', 'n2'].map((name) => server.host(name, ssh)))
  for (const name of ['n1', 'n2', 'n1']) expect(await nodes.get(name).run(hello)).toMatchObject({ stdout: 'in\n' })
  expect([server.logins(), notes]).toEqual([
    2,
    [expect.stringContaining(`can't use ${what}, so migrate tries your ssh`)],
  ])
  const before = server.connections()
  await node.reconnect()
  expect(server.connections()).toBe(before + 1)
  await expect(reach([server.host('n1', { ...ssh, client: 'node-ssh' })]).node.run(hello)).rejects.toThrow(
    /none of your keys|only ssh can|no matching key exchange/,
  )
})

test('ssh takes over for a certificate that only the agent has, and nobody is asked for a passphrase', async () => {
  const keys = someKeys()
  const server = await realSshd(keys, onlyCertificates(keys))
  const agentSocket = keys.path('agent')
  const agent = spawn('ssh-agent', ['-D', '-a', agentSocket], { stdio: 'ignore' })
  onTestFinished(() => void agent.kill())
  await expect.poll(() => existsSync(agentSocket)).toBe(true)
  execFileSync('ssh-add', ['-q', keys.path('id')], { env: { ...process.env, SSH_AUTH_SOCK: agentSocket } })
  rmSync(keys.path('id-cert.pub'))
  keygen('-p', '-a', '1', '-N', 'a secret', '-f', keys.path('id'))
  const configFile = keys.write('config', `IdentityFile ${keys.path('id')}\n`)
  const { node, asked } = reach([server.host('n1', { identityFile: undefined, configFile })], { agentSocket })
  expect([await node.run(hello), asked]).toMatchObject([{ stdout: 'in\n' }, []])
})

test('node-ssh stays where it works, although the person has a certificate', async () => {
  const keys = someKeys()
  onlyCertificates(keys)
  const server = await realSshd(keys)
  const { node, notes } = reach([server.host('n1')])
  await node.run(hello)
  expect([server.logged(/remote software version ssh2js/), server.connections(), notes]).toEqual([1, 1, []])
})

test('a certificate that has expired is named as a cause', async () => {
  const keys = someKeys()
  const server = await realSshd(keys, onlyCertificates(keys, '-2h:-1h'))
  const failure = await reach([server.host('n1')])
    .node.run(hello)
    .catch((error) => error)
  expect([failure.message, failure.context.next]).toEqual([
    expect.stringContaining('accepts none of your keys'),
    expect.stringContaining('may have expired'),
  ])
})

test("P10: a host with another host's certificate is told nothing", async () => {
  const keys = someKeys()
  const { settings, ssh } = hostCertificate(keys, 'other.example')
  const server = await realSshd(keys, settings)
  const running = reach([server.host('n1', ssh)]).node.run(hello)
  await expect(running).rejects.toThrow(HostKeyError)
  await expect(running).rejects.toThrow('name is not a listed principal')
  expect(server.logged(/userauth-request/)).toBe(0)
})

test('a hardware key is known by its private file or its public one', () => {
  const keys = someKeys()
  const type = 'sk-ssh-ed25519@openssh.com'
  const body = Buffer.from(`openssh-key-v1\0\0\0\0\x04none\0\0\0\x1a${type}\0`).toString('base64')
  keys.write('sk', `-----BEGIN OPENSSH PRIVATE KEY-----\n${body}\n-----END OPENSSH PRIVATE KEY-----\n`)
  keys.write('sk.pub', `${type} AAAA\n`)
  const found = ['sk', 'sk.pub', 'id', 'absent'].map((name) => hasHardwareKey({ identityFiles: [keys.path(name)] }))
  expect(found).toEqual([true, true, false, false])
})
