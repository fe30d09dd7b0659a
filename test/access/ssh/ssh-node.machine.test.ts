import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import net from 'node:net'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { afterEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import { HostKeyError, UnreachableError } from '../../../src/access/ssh/errors.ts'
import type { Command } from '../../../src/access/ssh/node.ts'
import type { SshNode } from '../../../src/access/ssh/ssh-node.ts'
import { neverMs } from '../../support/never.ts'
import { type Exec, type FakeOptions, type FakeSshd, fakeSshd, nodeOn, runInShell } from './fake-sshd.ts'
import { keyPair } from './key-pair.ts'
import { reach, realSshd, someKeys } from './real-sshd.ts'

const open: { stop(): Promise<void> }[] = []
const nodes: SshNode[] = []
afterEach(async () => {
  for (const node of nodes.splice(0)) node.close()
  for (const server of open.splice(0)) await server.stop()
})

async function server(options: FakeOptions = {}): Promise<FakeSshd> {
  const started = await fakeSshd(options)
  open.push(started)
  return started
}

function node(...args: Parameters<typeof nodeOn>) {
  const made = nodeOn(...args)
  nodes.push(made)
  return made
}

const sh = (text: string, more: Partial<Command> = {}): Command => ({
  argv: ['sh', '-c', text],
  mode: 'read',
  timeoutMs: neverMs,
  ...more,
})

/** Writes the mark to both outputs, as the launcher does when the command starts. */
function startedChannel(exec: Exec) {
  const channel = exec.accept()
  const mark = /'(<[\w-]+>)'/.exec(exec.command)?.[1] ?? ''
  channel.write(mark)
  channel.stderr.write(mark)
  return channel
}

describe('commands', () => {
  test('get their stdin, and give their exit code and both outputs', async () => {
    const outcome = await node(await server()).run(sh('cat; echo " e " >&2; exit 7', { stdin: ' in\n\n' }))
    expect(outcome).toMatchObject({ kind: 'exited', code: 7, stdout: ' in\n\n', stderr: ' e \n' })
  })

  test('may write to stderr and succeed', async () => {
    const outcome = await node(await server()).run(sh('echo warning >&2'))
    expect(outcome).toMatchObject({ kind: 'exited', code: 0, stderr: 'warning\n' })
  })

  test('can be ended by a signal', async () => {
    const exec = (asked: Exec) => {
      const channel = startedChannel(asked)
      channel.exit('KILL', false, '')
      channel.end()
    }
    const outcome = await node(await server({ onExec: exec })).run(sh('true'))
    expect(outcome).toMatchObject({ kind: 'signalled', signal: 'SIGKILL' })
  })

  test('give whole characters, also when packets split them', async () => {
    const exec = (asked: Exec) => {
      const channel = startedChannel(asked)
      const bytes = Buffer.from('ü€😀'.repeat(200))
      for (const byte of bytes) channel.write(Buffer.from([byte]))
      channel.exit(0)
      channel.end()
    }
    const outcome = await node(await server({ onExec: exec })).run(sh('true'))
    expect(outcome.stdout).toBe('ü€😀'.repeat(200))
  })

  test('keep bytes that are not UTF-8, in output and stdin', async () => {
    const outcome = await node(await server()).run(sh("printf 'a\\377b'"))
    expect(outcome.stdout).toBe('a\udcffb')
    const back = await node(await server()).run(sh('od -An -tx1', { stdin: outcome.stdout }))
    expect(back.stdout).toBe(' 61 ff 62\n')
  })

  test('can read and write three megabytes', async () => {
    const stdin = 'x€'.repeat(750_000)
    const outcome = await node(await server()).run(sh('cat', { stdin, maxOutputBytes: 4 * 1024 ** 2 }))
    expect(outcome.stdout === stdin).toBe(true)
  })

  test('that write too much are an error, and the next command works', async () => {
    const n = node(await server())
    await expect(n.run(sh('head -c 100000 /dev/zero', { maxOutputBytes: 1000 }))).rejects.toThrow(
      /more than 1000 bytes to stdout/,
    )
    expect(await n.run(sh('echo ok'))).toMatchObject({ stdout: 'ok\n' })
  })

  test('do not get the text of the login shell in their output', async () => {
    const exec = (asked: Exec) => runInShell(`echo WELCOME; echo notice >&2; ${asked.command}`, asked.accept())
    const outcome = await node(await server({ onExec: exec })).run(sh('echo out; echo err >&2'))
    expect(outcome).toMatchObject({ kind: 'exited', code: 0, stdout: 'out\n', stderr: 'err\n' })
  })

  test('are an error when the login shell refuses them, with its words', async () => {
    const exec = (asked: Exec) => runInShell('echo This account is not available.; exit 1', asked.accept())
    await expect(node(await server({ onExec: exec })).run(sh('true'))).rejects.toThrow(/did not run.*not available/)
  })

  test('run four at a time, and all twenty run', async () => {
    const s = await server({ maxSessions: 4 })
    const n = node(s)
    const outcomes = await Promise.all(Array.from({ length: 20 }, (_, i) => n.run(sh(`sleep 0.02; echo ${i}`))))
    expect(outcomes.map((outcome) => outcome.stdout)).toEqual(Array.from({ length: 20 }, (_, i) => `${i}\n`))
    expect(s.mostSessions()).toBeLessThanOrEqual(4)
  })

  test('an urgent one does not wait for the others', async () => {
    const exec = (asked: Exec) => {
      const channel = startedChannel(asked)
      if (!asked.command.includes('urgent')) return
      channel.exit(0)
      channel.end()
    }
    const n = node(await server({ onExec: exec }))
    for (let hanging = 0; hanging < 4; hanging++) void n.run(sh('true', { timeoutMs: 50_000 }))
    expect(await n.run(sh('urgent', { isUrgent: true }))).toMatchObject({ kind: 'exited', code: 0 })
  })

  test('are sent again when the server refused the session, and run once', async () => {
    const s = await server({ maxSessions: 1 })
    const n = node(s)
    const outcomes = await Promise.all([1, 2, 3].map((i) => n.run(sh(`echo ${i}`))))
    expect(outcomes.map((outcome) => outcome.stdout)).toEqual(['1\n', '2\n', '3\n'])
    expect(s.seen.filter((line) => line.startsWith('exec'))).toHaveLength(3)
  })
})

describe('lost connections', () => {
  test('during a command: the outcome is unknown, with the output so far', async () => {
    const exec = (asked: Exec) => {
      startedChannel(asked).write('part', () => setTimeout(() => asked.client.end(), 20))
    }
    const outcome = await node(await server({ onExec: exec })).run(sh('true'))
    expect(outcome).toMatchObject({ kind: 'unknown', stdout: 'part' })
  })

  test('a session that closes without an exit code: the outcome is unknown', async () => {
    const exec = (asked: Exec) => void startedChannel(asked).close()
    expect(await node(await server({ onExec: exec })).run(sh('true'))).toMatchObject({ kind: 'unknown' })
  })

  test('a reset during a command: the outcome is unknown, without a time-out', async () => {
    const exec = (asked: Exec) => {
      startedChannel(asked)
      setTimeout(() => asked.socket.resetAndDestroy(), 20)
    }
    const outcome = await node(await server({ onExec: exec })).run(sh('true'))
    expect(outcome).toMatchObject({ kind: 'unknown' })
  })

  test('a reset while idle: the next command opens a new connection', async () => {
    const s = await server()
    const n = node(s)
    await n.run(sh('true'))
    for (const socket of s.sockets) socket.resetAndDestroy()
    await sleep(50)
    expect(await n.run(sh('echo again'))).toMatchObject({ stdout: 'again\n' })
    expect(s.seen.filter((line) => line === 'connection')).toHaveLength(2)
  })

  test('a command whose outcome is unknown is not run again', async () => {
    const s = await server({ onExec: (asked) => asked.socket.resetAndDestroy() })
    expect(await node(s).run(sh('true'))).toMatchObject({ kind: 'unknown' })
    expect(s.seen.filter((line) => line.startsWith('exec'))).toHaveLength(1)
  })

  function stopClock() {
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance', 'Date'] })
    onTestFinished(() => void vi.useRealTimers())
  }

  /** Starts a command whose server and clock are the test's. */
  async function held(more: Partial<Command>) {
    const started = Promise.withResolvers<ReturnType<typeof startedChannel>>()
    const end = (channel) => {
      channel.exit(0)
      channel.end()
    }
    const onExec = (asked: Exec) => (asked.command.includes('held') ? started.resolve : end)(startedChannel(asked))
    const n = node(await server({ onExec }))
    await n.reconnect()
    stopClock()
    const outcome = n.run(sh('held', more))
    const channel = await started.promise
    async function pass(ms: number) {
      // Its answer comes after all that the server has sent so far.
      expect(await n.run(sh('another'))).toMatchObject({ code: 0 })
      vi.advanceTimersByTime(ms)
    }
    return { outcome, pass, print: (text: string) => channel.stderr.write(text), end: () => end(channel) }
  }

  test('a command that hangs times out, and others go on', async () => {
    const { outcome, pass } = await held({ timeoutMs: 200 })
    await pass(200)
    expect(await outcome).toMatchObject({ kind: 'unknown', reason: 'timed out' })
  })

  test.each([
    ['ends well', 0, 60_000, { kind: 'exited', code: 0 }],
    ['falls silent', 2_000, 60_000, { kind: 'unknown', reason: 'timed out while at 4' }],
    ['reaches its outer limit', 0, 2_200, { kind: 'unknown' }],
  ])('a command that prints goes on past its limit, and %s', async (_end, silentMs, mostMs, expected) => {
    const progress = { mostMs, doing: (tail: string) => `at ${tail.trim().at(-1)}` }
    const { outcome, pass, print, end } = await held({ timeoutMs: 2_000, progress })
    for (const number of [1, 2, 3, 4]) {
      print(`${number}\n`)
      await pass(700)
    }
    await pass(silentMs)
    end()
    expect(await outcome).toMatchObject(expected)
  })

  test('a command that takes long is named with its node, until it has ended', async () => {
    const started = Promise.withResolvers<ReturnType<typeof startedChannel>>()
    const n = node(await server({ onExec: (asked) => started.resolve(startedChannel(asked)) }))
    await n.reconnect()
    vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval'] })
    onTestFinished(() => void vi.useRealTimers())
    const running = n.run({ ...sh(''), argv: ['k3s', 'crictl', 'pull', 'big'] })
    const channel = await started.promise
    vi.advanceTimersByTime(30_000)
    channel.close()
    await running
    vi.advanceTimersByTime(30_000)
    expect(n.awaited).toMatchObject(Array(2).fill({ node: 'n1', what: 'k3s crictl pull big' }))
  })

  test('a session that never opens times out', async () => {
    const asked = Promise.withResolvers()
    const n = node(await server({ onExec: asked.resolve }))
    await n.reconnect()
    stopClock()
    const outcome = n.run(sh('true', { timeoutMs: 200 }))
    await asked.promise
    vi.advanceTimersByTime(200)
    expect(await outcome).toMatchObject({ kind: 'unknown', reason: 'timed out before the server opened a session' })
  })

  test('a closed connection is reset, so that nothing unsent arrives later', async () => {
    const s = await server()
    const n = node(s)
    await n.run(sh('true'))
    const [socket] = s.sockets
    const reset = new Promise<Error>((resolve) => socket?.once('error', resolve))
    n.close()
    expect(await reset).toMatchObject({ code: 'ECONNRESET' })
  })

  test('reconnect opens a new connection', async () => {
    const s = await server()
    const n = node(s)
    await n.run(sh('true'))
    await n.reconnect()
    expect(s.seen.filter((line) => line === 'connection')).toHaveLength(2)
  })

  test('a connection that the server drops at once is tried again', async () => {
    const n = node(await server({ dropFirst: 2 }))
    expect(await n.run(sh('echo in'))).toMatchObject({ stdout: 'in\n' })
  })

  test('a server that is off is unreachable', async () => {
    const s = await fakeSshd()
    await s.stop()
    const error = await node(s, { pinnedKey: s.hostKey, identityFiles: [] })
      .run(sh('true'))
      .catch((e: unknown) => e)
    expect(error).toBeInstanceOf(UnreachableError)
    expect((error as UnreachableError).message).toMatch(/n1: no connection to root@127.0.0.1:\d+: .*ECONNREFUSED/)
  })
})

describe('host keys', () => {
  const other = keyPair().public.split(' ').slice(0, 2).join(' ')

  test('a host with another key than the known one is refused before login', async () => {
    const s = await server()
    const n = node(s, { pinnedKey: other })
    await expect(n.run(sh('true'))).rejects.toThrow(HostKeyError)
    expect(s.seen).toEqual(['connection'])
  })

  test('a refused host gets no other connection in this run', async () => {
    const s = await server()
    const n = node(s, { pinnedKey: other })
    await n.run(sh('true')).catch(() => {})
    await expect(n.reconnect()).rejects.toThrow(HostKeyError)
    expect(s.seen).toEqual(['connection'])
  })

  test('for an unknown key, the error has its fingerprint and says how to compare it', async () => {
    const s = await server()
    const error = await node(s, { pinnedKey: undefined })
      .run(sh('true'))
      .catch((e: unknown) => e)
    expect(error).toBeInstanceOf(HostKeyError)
    expect(String(error)).toMatch(/is unknown: ssh-ed25519 SHA256:[A-Za-z0-9+/]{43}\./)
    expect((error as HostKeyError).context.next).toMatch(/ssh-keygen -lf .*ssh-keyscan -t ed25519 -p \d+ 127\.0\.0\.1/)
    expect(s.seen).toEqual(['connection'])
  })

  test('keys are read from the known_hosts files', async () => {
    const s = await server()
    const file = join(s.folder, 'known_hosts')
    writeFileSync(file, `[127.0.0.1]:${s.port} ${s.hostKey}\n`)
    const n = node(s, { pinnedKey: undefined, knownHostsFiles: [join(s.folder, 'absent'), file] })
    expect(await n.run(sh('echo known'))).toMatchObject({ stdout: 'known\n' })
  })
})

describe('logging in', () => {
  test('when no key is accepted, the error says which were offered', async () => {
    const s = await server()
    const stranger = join(s.folder, 'stranger')
    writeFileSync(stranger, keyPair().private)
    await expect(node(s, { identityFiles: [stranger] }).run(sh('true'))).rejects.toThrow(
      new RegExp(`accepts none of your keys \\(offered: ${stranger}\\)`),
    )
  })

  test('without any key, where the server needs none', async () => {
    const s = await server({ noKeyNeeded: true })
    const n = node(s, { identityFiles: [join(s.folder, 'absent')] })
    expect(await n.run(sh('echo in'))).toMatchObject({ stdout: 'in\n' })
    expect(s.seen).not.toContain('auth publickey')
  })

  test('a key that cannot be used does not keep others from being tried, and is named when all fail', async () => {
    const s = await server()
    const broken = join(s.folder, 'broken')
    writeFileSync(broken, 'no key')
    expect(await node(s, { identityFiles: [broken, s.identityFile] }).run(sh('echo in'))).toMatchObject({
      stdout: 'in\n',
    })
    await expect(node(s, { identityFiles: [broken] }).run(sh('true'))).rejects.toThrow(
      new RegExp(`accepts none of your keys \\(no key was found; not usable: ${broken} is not a private key`),
    )
  })

  test('through a ProxyCommand, which ends with the connection', async () => {
    const s = await server()
    const script = join(s.folder, 'proxy.mjs')
    const pid = join(s.folder, 'pid')
    writeFileSync(
      script,
      `import net from 'node:net'
import { readFileSync, writeFileSync } from 'node:fs'
writeFileSync(process.argv[3], String(process.pid))
const socket = net.connect(Number(process.argv[2]), '127.0.0.1')
process.stdin.pipe(socket).pipe(process.stdout)`,
    )
    const n = node(s, { port: 1, proxyCommand: `${process.execPath} ${script} ${s.port} ${pid}` })
    expect(await n.run(sh('echo in'))).toMatchObject({ stdout: 'in\n' })
    n.close()
    await expect.poll(() => existsSync(`/proc/${readFileSync(pid, 'utf8')}`)).toBe(false)
  })

  test('a passphrase is asked for, and asked for again when it is wrong', async () => {
    const s = await server({ config: {} })
    const locked = join(s.folder, 'locked')
    const pair = keyPair('ed25519', 'open sesame')
    writeFileSync(locked, pair.private)
    const n = node(s, { identityFiles: [locked, s.identityFile] }, ['wrong', 'open sesame'])
    expect(await n.run(sh('echo in'))).toMatchObject({ stdout: 'in\n' })
    expect(n.asked).toEqual([`Passphrase of ${locked}`, `Wrong passphrase. Passphrase of ${locked}`])
  })

  test('key files are tried when the agent does not answer', async () => {
    const s = await server()
    const n = node(s, { agentSocket: join(s.folder, 'no-agent') })
    expect(await n.run(sh('echo in'))).toMatchObject({ stdout: 'in\n' })
  })

  test('a server that offers only group exchange is refused', async () => {
    // ssh2's server can't offer it.
    const s = await realSshd(someKeys(), ['KexAlgorithms diffie-hellman-group-exchange-sha256'])
    await expect(reach([s.host('n1', { client: 'node-ssh' })]).node.run(sh('true'))).rejects.toThrow(
      /no matching key exchange/,
    )
  })

  test('goes through a jump host, whose key is checked too', async () => {
    const target = await server()
    const bastion = await server({ allowForward: true })
    const jump = {
      label: 'bastion',
      host: '127.0.0.1',
      port: bastion.port,
      user: 'me',
      knownAs: 'bastion',
      knownPort: 22,
      knownHostsFiles: [],
      identityFiles: [bastion.identityFile],
      identitiesOnly: true,
      jumps: [],
    }
    const n = node(target, { jumps: [{ ...jump, pinnedKey: bastion.hostKey }] })
    expect(await n.run(sh('echo through'))).toMatchObject({ stdout: 'through\n' })
    expect(bastion.seen).toContain(`forward 127.0.0.1:${target.port}`)
    await expect(node(target, { jumps: [{ ...jump, pinnedKey: target.hostKey }] }).run(sh('true'))).rejects.toThrow(
      /bastion: THE HOST KEY/,
    )
  })
})

describe('streams', () => {
  test('connect to an address as the node sees it', async () => {
    const s = await server({ allowForward: true })
    const echo = net.createServer((socket) => socket.pipe(socket))
    await new Promise<void>((resolve) => echo.listen(0, '127.0.0.1', resolve))
    const stream = await node(s).connect('127.0.0.1', (echo.address() as net.AddressInfo).port)
    stream.write('ping')
    const answer = await new Promise((resolve) => stream.once('data', resolve))
    expect(String(answer)).toBe('ping')
    stream.destroy()
    echo.close()
  })

  test('that the server forbids are an error with the address', async () => {
    await expect(node(await server()).connect('127.0.0.1', 6443)).rejects.toThrow(
      /cannot connect from n1 to 127\.0\.0\.1:6443/,
    )
  })
})
