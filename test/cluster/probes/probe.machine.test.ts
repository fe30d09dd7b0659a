import { type ChildProcess, spawn } from 'node:child_process'
import { createSocket } from 'node:dgram'
import {
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
} from 'node:fs'
import net from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, onTestFinished, test } from 'vitest'
import { shellFile } from '../../../src/base/shell-file.ts'
import { parseAttempts } from '../../../src/cluster/probes/attempts.ts'
import { canRunNodes } from '../../../src/lab/host.ts'

const probeScript = shellFile(import.meta.url, '../../../src/cluster/probes/probe.sh')

let folder: string
let serverPort: number
let silentPort: number
let slowHttpPort: number
let closingPort: number
let mutePort: number
let dnsPort: number
const closers: (() => void)[] = []

beforeAll(async () => {
  const server = net.createServer((socket) => {
    socket.on('error', () => {})
    socket.end(`HTTP/1.0 200 OK\r\n\r\nweb-1 ${socket.remoteAddress}\u0007\tx\n`)
  })
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  serverPort = (server.address() as net.AddressInfo).port
  closers.push(() => server.close())
  const tcp = async (answer: (socket: net.Socket) => void) => {
    const one = net.createServer((socket) => answer(socket.on('error', () => {})))
    await new Promise<void>((resolve) => one.listen(0, '127.0.0.1', resolve))
    closers.push(() => one.close())
    return (one.address() as net.AddressInfo).port
  }
  slowHttpPort = await tcp((socket) => {
    // Bash writes line by line, so a question may arrive in pieces.
    let question = ''
    socket.on('data', (part) => {
      question += String(part)
      if (!question.endsWith('\r\n\r\n')) return
      setTimeout(() => socket.end(`HTTP/1.1 200 OK\r\n\r\n${/^Host: .*$/m.exec(question)?.[0]}\n`), 300)
    })
  })
  closingPort = await tcp((socket) => socket.end())
  mutePort = await tcp(() => {})
  const udp = async (answer?: (question: Buffer) => Buffer) => {
    const socket = createSocket('udp4')
    socket.on('message', (question, from) => answer && socket.send(answer(question), from.port, from.address))
    await new Promise<void>((resolve) => socket.bind(0, '127.0.0.1', resolve))
    closers.push(() => socket.close())
    return socket.address().port
  }
  silentPort = await udp()
  // Names as in a DNS question. The second has a label whose length byte is a newline.
  const names = ['\x03web\x04shop\x03svc\x07cluster\x05local', '\x0akubernetes\x07default\x03svc\x07cluster\x05local']
  dnsPort = await udp((question) => {
    const name = question.toString('latin1', 12)
    const known = names.some((one) => name === `${one}\x00\x00\x01\x00\x01`)
    return Buffer.concat([question.subarray(0, 2), Buffer.from([0x84, known ? 0 : 3]), question.subarray(4)])
  })
})
afterAll(() => {
  for (const close of closers) close()
})
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'probe-'))
})
afterEach(() => rmSync(folder, { recursive: true }))

const bash = (args: string[]): ChildProcess =>
  spawn('bash', ['-c', probeScript, 'connect-probe', ...args], { stdio: ['pipe', 'pipe', 'inherit'] })

function once(lines: string, attemptMs = 1000): Promise<string> {
  const child = bash(['once', String(attemptMs)])
  let out = ''
  child.stdout?.on('data', (chunk: Buffer) => {
    out += chunk
  })
  child.stdin?.end(lines)
  return new Promise((resolve) => child.on('close', () => resolve(out)))
}

const byId = (text: string) => Object.fromEntries(parseAttempts(text).attempts.map((one) => [one.id, one]))
const scratch = () => readdirSync('/run').filter((name) => name.startsWith('cni-migrate-probe.'))

describe('once', () => {
  test('tells all ways apart in which an attempt can end', async () => {
    const before = scratch()
    const lines = [
      `ok\t-\t127.0.0.1\t${serverPort}\ttcp`,
      `closed\t-\t127.0.0.1\t1\ttcp`,
      `gone\t/run/netns/there-is-no-such-one\t127.0.0.1\t1\ttcp`,
      `dns\t-\t127.0.0.1\t${dnsPort}\tdns:web.shop.svc.cluster.local`,
      `dns-ten\t-\t127.0.0.1\t${dnsPort}\tdns:kubernetes.default.svc.cluster.local`,
      `dns-unknown\t-\t127.0.0.1\t${dnsPort}\tdns:example.org`,
      `silent\t-\t127.0.0.1\t${silentPort}\tdns:web.shop.svc.cluster.local`,
      `no-dns\t-\t127.0.0.1\t1\tdns:web.shop.svc.cluster.local`,
    ]
    const found = byId(await once(`${lines.join('\n')}\n`))
    expect(Object.fromEntries(Object.entries(found).map(([id, one]) => [id, one.outcome]))).toEqual({
      ok: 'ok',
      closed: 'refused',
      gone: 'no-netns',
      dns: 'ok',
      'dns-ten': 'ok',
      'dns-unknown': 'dns-failed',
      silent: 'timeout',
      'no-dns': 'refused',
    })
    expect(found.silent?.durationMs).toBeGreaterThanOrEqual(1000)
    expect(found.silent?.durationMs).toBeLessThan(2500)
    expect(Math.abs((found.ok?.atMs ?? 0) - Date.now())).toBeLessThan(10_000)
    expect(scratch()).toEqual(before)
  })

  test('measures the first byte of an HTTP answer, and tells why there is none', async () => {
    const lines = [
      `slow\t-\t127.0.0.1\t${slowHttpPort}\thttp`,
      `closing\t-\t127.0.0.1\t${closingPort}\thttp`,
      `mute\t-\t127.0.0.1\t${mutePort}\thttp`,
      `closed\t-\t127.0.0.1\t1\thttp`,
    ]
    const found = byId(await once(`${lines.join('\n')}\n`))
    expect(Object.fromEntries(Object.entries(found).map(([id, one]) => [id, one.outcome]))).toEqual({
      slow: 'ok',
      closing: 'reset',
      mute: 'timeout',
      closed: 'refused',
    })
    expect(found.slow?.firstByteMs).toBeGreaterThanOrEqual(300)
    expect(found.slow?.durationMs).toBeLessThan(found.slow?.firstByteMs ?? 0)
    expect(found.slow?.said).toBe(`Host: 127.0.0.1:${slowHttpPort}`)
    for (const id of ['closing', 'mute', 'closed']) expect(found[id]?.firstByteMs).toBeNull()
  })

  test('a slow attempt does not delay the others, and ends with a time-out', async () => {
    const found = byId(
      await once(`mute\t-\t127.0.0.1\t${mutePort}\thttp\nok\t-\t127.0.0.1\t${serverPort}\ttcp\n`, 2500),
    )
    expect(found.mute).toMatchObject({ outcome: 'timeout' })
    expect(found.mute?.durationMs).toBeGreaterThanOrEqual(2500)
    expect(found.ok?.durationMs).toBeLessThan(2000)
  })

  test('keeps the last line of a web server, without control characters', async () => {
    const found = byId(await once(`a\t-\t127.0.0.1\t${serverPort}\thttp\n`))
    expect(found.a?.said).toBe('web-1 127.0.0.1x')
  })

  test('connects from inside another network namespace', async () => {
    const inside = spawn('unshare', ['--net', 'sh', '-c', 'echo ready; exec sleep 30'], {
      stdio: ['ignore', 'pipe', 'inherit'],
    })
    await new Promise((resolve) => inside.stdout.once('data', resolve))
    const found = byId(await once(`a\t/proc/${inside.pid}/ns/net\t127.0.0.1\t${serverPort}\ttcp\n`))
    inside.kill()
    // The loopback there is down, so the server here is not reached.
    expect(found.a?.outcome).toBe('unreachable')
  })

  test('tries a hundred targets at the same time', async () => {
    const lines = Array.from({ length: 100 }, (_, i) => `p${i}\t-\t127.0.0.1\t${serverPort}\ttcp\n`)
    const { attempts, broken } = parseAttempts(await once(lines.join('')))
    expect(broken).toBe(0)
    expect(attempts.filter((one) => one.outcome === 'ok')).toHaveLength(100)
  })
})

describe('loop', () => {
  test('tries twice a second, follows changes of the targets, and leaves only its results', async () => {
    const before = scratch()
    const targets = (text: string) => {
      writeFileSync(join(folder, 'new'), text)
      renameSync(join(folder, 'new'), join(folder, 'targets'))
    }
    const results = () => parseAttempts(readFileSync(join(folder, 'results'), 'utf8'))
    const seen = (id: string, outcome: string) =>
      results().attempts.filter((one) => one.id === id && one.outcome === outcome)
    targets(`a\t-\t127.0.0.1\t${serverPort}\ttcp\n`)
    writeFileSync(join(folder, 'results'), '')
    const child = bash(['loop', '1000', folder, join(folder, 'scratch'), '500'])
    const ended = new Promise((resolve) => child.on('close', resolve))
    await expect.poll(() => seen('a', 'ok').length, { timeout: 10_000 }).toBeGreaterThanOrEqual(5)
    targets(`a\t-\t127.0.0.1\t1\ttcp\nb\t-\t127.0.0.1\t${serverPort}\ttcp\n`)
    await expect.poll(() => seen('a', 'refused').length, { timeout: 10_000 }).toBeGreaterThanOrEqual(2)
    await expect.poll(() => seen('b', 'ok').length, { timeout: 10_000 }).toBeGreaterThanOrEqual(2)
    child.kill('SIGTERM')
    await ended
    const times = results().attempts.flatMap((one) => (one.id === 'a' ? [one.atMs] : []))
    const steps = times.slice(1).map((time, index) => time - (times[index] ?? 0))
    expect(steps.toSorted((a, b) => a - b)[Math.floor(steps.length / 2)]).toBeGreaterThan(400)
    expect(steps.toSorted((a, b) => a - b)[Math.floor(steps.length / 2)]).toBeLessThan(650)
    expect(results().broken).toBe(0)
    expect(scratch()).toEqual(before)
  })

  test('ends when its results reach 64 MiB, and adds none when it is started again', async () => {
    const results = join(folder, 'results')
    writeFileSync(join(folder, 'targets'), `a\t-\t127.0.0.1\t${serverPort}\ttcp\n`)
    writeFileSync(results, '')
    truncateSync(results, 64 * 1024 ** 2 - 1)
    const sizeAtEnd = async () => {
      const child = bash(['loop', '1000', folder, join(folder, 'scratch'), '20'])
      onTestFinished(() => void child.kill())
      await new Promise((resolve) => child.on('close', resolve))
      return statSync(results).size
    }
    const size = await sizeAtEnd()
    expect(size).toBeGreaterThan(64 * 1024 ** 2)
    expect(size).toBeLessThan(64 * 1024 ** 2 + 10_000)
    expect(await sizeAtEnd()).toBe(size)
  })

  test('goes on while attempts time out, leaves a namespace that is deleted, and ends with the last attempt', async () => {
    const pod = spawn('unshare', ['--net', 'sh', '-c', 'echo ready; exec sleep 60'], { stdio: 'pipe' })
    await new Promise((resolve) => pod.stdout.once('data', resolve))
    const lines = [
      `mute\t-\t127.0.0.1\t${mutePort}\thttp`,
      `dns\t-\t127.0.0.1\t${dnsPort}\tdns:web.shop.svc.cluster.local`,
      `pod\t/proc/${pod.pid}/ns/net\t127.0.0.1\t1\ttcp`,
    ]
    writeFileSync(join(folder, 'targets'), `${lines.join('\n')}\n`)
    writeFileSync(join(folder, 'results'), '')
    const startsOf = (id: string, outcome: string) =>
      parseAttempts(readFileSync(join(folder, 'results'), 'utf8')).attempts.flatMap((one) =>
        one.id === id && one.outcome === outcome ? [one.atMs] : [],
      )
    const child = bash(['loop', '2000', folder, join(folder, 'scratch'), '200'])
    const ended = new Promise((resolve) => child.on('close', resolve))
    try {
      await expect.poll(() => startsOf('pod', 'unreachable').length, { timeout: 10_000 }).toBeGreaterThanOrEqual(3)
      pod.kill()
      await expect.poll(() => startsOf('pod', 'no-netns').length, { timeout: 10_000 }).toBeGreaterThanOrEqual(2)
    } finally {
      pod.kill()
      writeFileSync(join(folder, 'end'), '')
      await ended
    }
    const [first = 0, second = Number.POSITIVE_INFINITY] = startsOf('mute', 'timeout')
    expect(second - first).toBeLessThan(2000)
    expect(startsOf('mute', 'timeout')).toHaveLength(startsOf('dns', 'ok').length)
  })
})

test.skipIf(!canRunNodes())('of a forbidden pair, a handshake alone is no connection', async () => {
  const inPod = `ip link set lo up && iptables -A INPUT -p tcp --dport 81 ! --syn -j DROP && exec "$0" -e "$1"`
  const listen = `let left = 2
    for (const port of [80, 81]) require('net').createServer().listen(port, '127.0.0.1', () => --left || console.log('ready'))`
  const pod = spawn('unshare', ['--net', 'sh', '-c', inPod, process.execPath, listen], { stdio: 'pipe' })
  onTestFinished(() => void pod.kill())
  await new Promise((resolve) => pod.stdout.once('data', resolve))
  const lines = [80, 81].map((port) => `${port}\t/proc/${pod.pid}/ns/net\t127.0.0.1\t${port}\tforbidden\n`)
  expect(byId(await once(lines.join(''), 10_000))).toMatchObject({
    80: { outcome: 'ok' },
    81: { outcome: 'half-open' },
  })
})
