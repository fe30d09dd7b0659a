/** node-ssh and the person's ssh keep the same promises, against OpenSSH's server. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, globSync, readFileSync } from 'node:fs'
import net from 'node:net'
import { describe, expect, onTestFinished, test } from 'vitest'
import { HostKeyError, UnreachableError } from '../../../src/access/ssh/errors.ts'
import { CommandLog } from '../../../src/access/ssh/logging.ts'
import { createRedactor } from '../../../src/access/ssh/secrets.ts'
import { neverMs } from '../../support/never.ts'
import { keygen, reach, realSshd, someKeys } from './real-sshd.ts'

const sh = (line: string, more = {}) => ({ argv: ['sh', '-c', line], mode: 'read', timeoutMs: neverMs, ...more })
const waitsFor = (path: string) => `while [ ! -e ${path} ] && [ -d "$HOME" ]; do sleep 0.05; done`

/** The arguments and variables of all processes that name this folder. */
const processesOf = (folder: string): string[] =>
  globSync('/proc/[0-9]*').flatMap((path) => {
    try {
      const [argv, env] = ['cmdline', 'environ'].map((name) => readFileSync(`${path}/${name}`, 'latin1'))
      return `${argv}${env}`.includes(folder) ? [`${argv}${env}`] : []
    } catch {
      return []
    }
  })

describe.each(['node-ssh', 'openssh'])('%s', (client) => {
  async function oneNode(settings: string[] = []) {
    const keys = someKeys()
    const server = await realSshd(keys, settings)
    return { keys, server, ...reach([server.host('n1', { client })]) }
  }

  describe('commands', () => {
    test('get their arguments and any bytes, and give both outputs and every exit code', async () => {
      const { node } = await oneNode()
      for (const code of [0, 7, 255]) {
        const argv = ['sh', '-c', `cat; printf %s "$0" >&2; exit ${code}`, ` it's $(no) %h\n"`]
        const outcome = await node.run(sh('', { argv, stdin: ' a\udcff\0€\n\n' }))
        expect(outcome).toMatchObject({ kind: 'exited', code, stdout: ' a\udcff\0€\n\n', stderr: argv[3] })
      }
    })

    test('that a signal ends have failed, and are not in doubt', async () => {
      const { node } = await oneNode()
      // Some login shells wait for their command, and others become it.
      const ending = expect.toBeOneOf([{ code: 137 }, { signal: 'SIGKILL' }].map((one) => expect.objectContaining(one)))
      expect(await node.run(sh('kill -KILL $$'))).toEqual(ending)
    })

    test('share one login, and each runs once where sshd allows one session', async () => {
      const { node, server, keys } = await oneNode(['MaxSessions 1'])
      const numbers = Array.from({ length: 8 }, (_, at) => `${at}\n`)
      const outcomes = await Promise.all(
        numbers.map((_, at) => node.run(sh(`echo ${at} | tee -a ${keys.path('ran')}`))),
      )
      expect(outcomes.map(({ stdout }) => stdout)).toEqual(numbers)
      expect(
        readFileSync(keys.path('ran'), 'utf8')
          .split(/(?<=\n)/)
          .sort(),
      ).toEqual(numbers)
      expect(server.logged(/no more sessions/)).toBeGreaterThan(0)
      expect(server.connections()).toBe(1)
    })

    test('that hang or write too much are given up, and the next one works', async () => {
      const { node, server } = await oneNode()
      await expect(node.run(sh('yes', { maxOutputBytes: 1000 }))).rejects.toThrow('more than 1000 bytes')
      expect(await node.run(sh(waitsFor('never'), { timeoutMs: 300 }))).toMatchObject({ kind: 'unknown' })
      expect((await node.run(sh('head -c 900000 /dev/zero'))).stdout).toHaveLength(900_000)
      expect(server.connections()).toBe(1)
    })

    test.each([
      ['echo Not available.; exit 1', /did not run.*Not available/],
      ['exit 4', /did not run.*exit code 4/],
    ])('that the login refuses are an error: %s', async (forced, message) => {
      const { node } = await oneNode([`ForceCommand ${forced}`])
      await expect(node.run(sh('true'))).rejects.toThrow(message)
    })

    test('whose connection is lost are in doubt, run to their end once, and the next one logs in again', async () => {
      const { node, server, keys } = await oneNode()
      const [ran, go] = [keys.write('ran', ''), keys.path('go')]
      const outcome = node.run(sh(`echo begun >>${ran}; ${waitsFor(go)}; echo ended >>${ran}`))
      await expect.poll(() => readFileSync(ran, 'utf8')).toBe('begun\n')
      server.cut()
      expect(await outcome).toMatchObject({ kind: 'unknown' })
      expect(await node.run(sh(`touch ${go}`))).toMatchObject({ code: 0 })
      await expect.poll(() => readFileSync(ran, 'utf8')).toBe('begun\nended\n')
      expect(server.logins()).toBe(2)
    })
  })

  test('a stream that is given up does not deliver what still waits to be sent', async () => {
    const { node } = await oneNode()
    const far = net.createServer({ pauseOnConnect: true })
    onTestFinished(() => void far.close())
    await once(far.listen(0, '127.0.0.1'), 'listening')
    const [[socket], stream] = await Promise.all([
      once(far, 'connection'),
      node.connect('127.0.0.1', far.address().port),
    ])
    const sent = Buffer.alloc(32 * 1024 ** 2)
    stream.on('error', () => {}).write(sent)
    stream.destroy()
    await once(socket.resume(), 'close')
    expect(socket.bytesRead).toBeLessThan(sent.length)
  })

  test('a stream leads to an address as the node sees it, with all that was sent before its end', async () => {
    const { node, server } = await oneNode()
    const far = net.createServer((socket) => socket.once('data', (asked) => socket.end(String(asked).repeat(500_000))))
    await once(far.listen(0, '127.0.0.1'), 'listening')
    const { port } = far.address()
    const stream = await node.connect('127.0.0.1', port)
    stream.write('ab')
    let bytes = 0
    stream.on('data', (chunk) => (bytes += chunk.length))
    await once(stream, 'end')
    expect(bytes).toBe(1_000_000)
    stream.destroy()
    await once(far.close(), 'close')
    await expect(node.connect('127.0.0.1', port)).rejects.toThrow(`cannot connect from n1 to 127.0.0.1:${port}`)
    expect(server.connections()).toBe(1)
  })

  test("a guard's connection is a fresh one, although the person's ssh shares an open one", async () => {
    const keys = someKeys()
    const server = await realSshd(keys)
    const knownHostsFile = keys.write('known', `[127.0.0.1]:${server.port} ${keys.publicKey('host')}\n`)
    const configFile = keys.write(
      'config',
      `ControlMaster auto\nControlPersist 1h\nControlPath ${keys.path('shared')}\nIdentityFile ${keys.path('id')}\nUserKnownHostsFile ${knownHostsFile}\n`,
    )
    const own = spawn('ssh', ['-F', configFile, '-p', String(server.port), 'root@127.0.0.1', 'true'], {
      stdio: 'ignore',
    })
    expect(await once(own, 'exit')).toEqual([0, null])
    const { node } = reach([server.host('n1', { client, configFile })])
    const running = node.run(sh(`touch ${keys.path('runs')}; while [ -e ${keys.path('runs')} ]; do sleep 0.1; done`))
    await expect.poll(() => existsSync(keys.path('runs'))).toBe(true)
    await node.reconnect()
    expect(await running).toMatchObject({ kind: 'unknown', isClosedByUs: true })
    await node.run(sh(`rm ${keys.path('runs')}`))
    expect(server.logins()).toBe(3)
    await expect.poll(server.open).toBe(2)
    server.refuseNew()
    await expect(node.reconnect()).rejects.toThrow(UnreachableError)
  })

  test('nodes behind a jump host share one login there, and each has its own', async () => {
    const keys = someKeys()
    const [jump, server] = [await realSshd(keys), await realSshd(keys)]
    const knownHostsFile = [keys.write('known 100%', `[127.0.0.1]:${jump.port} ${keys.publicKey('host')}\n`)]
    const ssh = { client, knownHostsFile, proxyJump: `alice@127.0.0.1:${jump.port}` }
    const { nodes } = reach(['n1', 'n2', 'n3'].map((name) => server.host(name, ssh)))
    const outcomes = await Promise.all(nodes.names.map((name) => nodes.get(name).run(sh('echo in'))))
    expect(outcomes).toMatchObject(Array(3).fill({ stdout: 'in\n' }))
    await nodes.get('n1').reconnect()
    expect([jump.logins(), jump.logged(/server_request_direct_tcpip/), server.logins()]).toEqual([1, 4, 4])
    await nodes.close()
    await expect.poll(() => jump.open() + server.open()).toBe(0)
  })

  test('a node that is off, and one that takes none of the keys, are unreachable', async () => {
    const { keys, server } = await oneNode()
    const stranger = reach([server.host('n1', { client, identityFile: keys.path('ca') })])
    await expect(stranger.node.run(sh('true'))).rejects.toThrow(/n1: root@127.0.0.1:\d+ accepts none of your keys/)
    expect([stranger.asked, server.connections()]).toEqual([[], 1])
    server.refuseNew()
    const off = reach([server.host('n1', { client })]).node.run(sh('true'))
    await expect(off).rejects.toThrow(/n1: no connection to root@127.0.0.1:\d+: .*(ECONNREFUSED|refused)/)
  })

  describe('P10: nothing is said to a host', () => {
    test.each([
      ['whose key is unknown', () => ''],
      ['whose key has changed', (keys) => `* ${keys.publicKey('ca')}`],
      ['whose key is revoked', (keys) => `* ${keys.publicKey('host')}\n@revoked * ${keys.publicKey('host')}`],
      ['whose key is not the pinned one', (keys) => `* ${keys.publicKey('host')}`, 'pinned'],
      ['behind a jump host whose key is unknown', () => '', 'jump'],
    ])("%s, whatever the person's configuration allows", async (_which, knownOf, how = '') => {
      const keys = someKeys()
      const server = await realSshd(keys)
      const known = keys.write('known', `${knownOf(keys)}\n`)
      const lax = `StrictHostKeyChecking no\nNoHostAuthenticationForLocalhost yes\nUserKnownHostsFile ${known}\n`
      const ssh = {
        client,
        configFile: keys.write('config', lax),
        hostKey: { pinned: keys.publicKey('ca'), jump: keys.publicKey('host') }[how],
        proxyJump: how === 'jump' ? `root@127.0.0.1:${server.port}` : undefined,
      }
      const { node } = reach([server.host('n1', ssh)])
      await expect(node.run(sh('true'))).rejects.toThrow(HostKeyError)
      await expect(node.reconnect()).rejects.toThrow(/Nothing was sent to it/)
      expect([server.connections(), server.logged(/userauth-request/)]).toEqual([1, 0])
      expect(readFileSync(known, 'utf8')).toBe(`${knownOf(keys)}\n`)
    })
  })

  test('P9: a passphrase and a password are asked for once, and stand in no argument, variable or log', async () => {
    const keys = someKeys()
    const [passphrase, password] = ['open sesame 4711', 'correct horse 0815']
    keygen('-p', '-a', '1', '-N', passphrase, '-f', keys.path('id'))
    keys.write('password', password)
    const sudo = `#!/bin/sh
[ "$1" != -n ] || { echo 'sudo: a password is required' >&2; exit 1; }
IFS= read -r given; [ "$given" = "$(cat ${keys.path('password')})" ] || exit 1
while [ "$1" != -- ]; do shift; done; shift; exec "$@"`
    keys.write('sudo', sudo, 0o755)
    const server = await realSshd(keys)
    const redactor = createRedactor()
    const { nodes, asked } = reach(
      ['n1', 'n2'].map((name) => server.host(name, { client, user: 'alice' })),
      { answers: ['wrong', passphrase, password], redactor, log: new CommandLog(keys.path('logs'), redactor) },
    )
    const command = sh(`wc -c; ${waitsFor(keys.path('go'))}; cat ${keys.path('password')}`, {
      stdin: 'x'.repeat(300_000),
    })
    const running = Promise.all(nodes.names.map((name) => nodes.get(name).run(command)))
    await expect
      .poll(() => processesOf(keys.folder).filter((one) => one.startsWith('sh\0-c\0wc -c')).length)
      .toBeGreaterThan(1)
    const seen = processesOf(keys.folder)
    keys.write('go', '')
    expect(await running).toMatchObject(Array(2).fill({ stdout: `300000\n${password}` }))
    await nodes.get('n1').reconnect()
    expect(asked).toEqual(
      [/^(Enter p|P)assphrase/, /^Wrong passphrase/, /^sudo password/].map((one) => expect.stringMatching(one)),
    )
    const logs = globSync(`${keys.folder}/{logs/*,log-*}`).map((path) => readFileSync(path, 'utf8'))
    expect(logs).toHaveLength(3)
    expect([...seen, ...logs].filter((one) => one.includes(passphrase) || one.includes(password))).toEqual([])
  })

  test('Ctrl-C does not end a command, and a kill of migrate leaves no connection and no file', async () => {
    const keys = someKeys()
    const server = await realSshd(keys)
    const program = `import { openNodes } from '${import.meta.resolve('../../../src/access/nodes.ts')}'
process.on('SIGINT', () => console.log('interrupted'))
const [host, command] = JSON.parse(process.argv[1])
const node = openNodes({ nodes: [host] }, { mode: 'read' }).get('n1')
console.log((await node.run(command)).kind)`
    const given = JSON.stringify([server.host('n1', { client }), sh(`touch begun; ${waitsFor('go')}`)])
    const env = { ...process.env, TMPDIR: keys.folder }
    const migrate = spawn(process.execPath, ['--input-type=module', '-e', program, given], { env, detached: true })
    onTestFinished(() => void migrate.kill('SIGKILL'))
    let said = ''
    for (const output of [migrate.stdout, migrate.stderr]) output.on('data', (chunk) => (said += chunk))
    await expect.poll(() => existsSync(keys.path('begun'))).toBe(true)
    const folders = () => globSync(`${keys.folder}/cni-migrate-*`)
    expect(folders()).toHaveLength(client === 'openssh' ? 1 : 0)
    process.kill(-migrate.pid, 'SIGINT')
    await expect.poll(() => said).toBe('interrupted\n')
    keys.write('go', '')
    await expect.poll(() => said).toBe('interrupted\nexited\n')
    migrate.kill('SIGKILL')
    await expect.poll(() => [server.open(), folders()]).toEqual([0, []])
  })
})
