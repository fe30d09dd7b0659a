import { spawn } from 'node:child_process'
import { createSocket } from 'node:dgram'
import { existsSync, mkdirSync, readFileSync, statSync, truncateSync, writeFileSync } from 'node:fs'
import net from 'node:net'
import { join } from 'node:path'
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, onTestFinished, test } from 'vitest'
import { parseAttempts } from '../../../src/traffic/probes/attempts.ts'
import { finishProbe, latestAttempts, probeContinuously, stopProbe } from '../../../src/traffic/probes/continuous.ts'
import { askProbe } from '../../../src/traffic/probes/requests.ts'
import { type LocalNode, localNode } from '../../access/ssh/local-node.ts'
import { neverMs } from '../../support/never.ts'

let node: LocalNode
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
  // Names as in a DNS question.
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
  node = localNode()
  folder = join(node.varLib, 'cni-migrate/r1/probe')
})
afterEach(async () => {
  await stopProbe(node, 'r1')
  node.remove()
})

/** `ID NETNS ADDRESS PORT KIND` */
const targetsOf = (lines: string[]) =>
  lines
    .map((line) => line.split(' '))
    .map(([id, netns, address, port, kind]) => ({ id, netns, address, port: Number(port), kind }))

/** Only attempts that must time out get a limit that can run out within a test. */
async function once(lines: string[], attemptMs = 60_000) {
  const request = { targets: targetsOf(lines), attemptMs }
  const { attempts } = await askProbe(node, 'connect-probe', request, { mode: 'read', timeoutMs: neverMs })
  return Object.fromEntries(attempts.map((one) => [one.id, one]))
}

const loop = (lines: string[], intervalMs: number, attemptMs = 1000) =>
  probeContinuously(node, 'r1', targetsOf(lines), { intervalMs, attemptMs, lifetimeMs: 60_000 })
const results = () => parseAttempts(readFileSync(join(folder, 'results'), 'utf8'))
const startsOf = (id: string, outcome: string) =>
  results().attempts.flatMap((one) => (one.id === id && one.outcome === outcome ? [one.atMs] : []))

describe('once', () => {
  test('tells all ways apart in which an attempt can end', async () => {
    const lines = [
      `ok - 127.0.0.1 ${serverPort} tcp`,
      `closed - 127.0.0.1 1 tcp`,
      `name - localhost ${serverPort} tcp`,
      `gone /run/netns/there-is-no-such-one 127.0.0.1 1 tcp`,
      `dns - 127.0.0.1 ${dnsPort} dns:web.shop.svc.cluster.local`,
      `dns-ten - 127.0.0.1 ${dnsPort} dns:kubernetes.default.svc.cluster.local`,
      `dns-unknown - 127.0.0.1 ${dnsPort} dns:example.org`,
      `no-dns - 127.0.0.1 1 dns:web.shop.svc.cluster.local`,
    ]
    const beforeMs = Date.now()
    const silent = `silent - 127.0.0.1 ${silentPort} dns:web.shop.svc.cluster.local`
    const found = { ...(await once(lines)), ...(await once([silent], 1000)) }
    expect(Object.fromEntries(Object.entries(found).map(([id, one]) => [id, one.outcome]))).toEqual({
      ok: 'ok',
      closed: 'refused',
      name: 'ok',
      gone: 'no-netns',
      dns: 'ok',
      'dns-ten': 'ok',
      'dns-unknown': 'dns-failed',
      silent: 'timeout',
      'no-dns': 'refused',
    })
    expect(found.silent?.durationMs).toBeGreaterThanOrEqual(1000)
    expect(found.ok.atMs).toBeGreaterThanOrEqual(beforeMs)
    expect(found.ok.atMs).toBeLessThanOrEqual(Date.now())
  })

  test('measures the first byte of an HTTP answer, and tells why there is none', async () => {
    const lines = [
      `slow - 127.0.0.1 ${slowHttpPort} http`,
      `closing - 127.0.0.1 ${closingPort} http`,
      `closed - 127.0.0.1 1 http`,
    ]
    const found = { ...(await once(lines)), ...(await once([`mute - 127.0.0.1 ${mutePort} http`], 1000)) }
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
    const found = await once([`mute - 127.0.0.1 ${mutePort} http`, `ok - 127.0.0.1 ${serverPort} tcp`], 2500)
    expect(found.mute).toMatchObject({ outcome: 'timeout' })
    expect(found.mute?.durationMs).toBeGreaterThanOrEqual(2500)
    expect(found.ok.atMs + found.ok.durationMs).toBeLessThan(found.mute.atMs + found.mute.durationMs)
  })

  test('keeps the last line of a web server, without control characters', async () => {
    const found = await once([`a - 127.0.0.1 ${serverPort} http`])
    expect(found.a?.said).toBe('web-1 127.0.0.1x')
  })

  test('connects from inside another network namespace', async () => {
    const inside = spawn('unshare', ['--net', 'sh', '-c', 'echo ready; exec sleep 30'], {
      stdio: ['ignore', 'pipe', 'inherit'],
    })
    await new Promise((resolve) => inside.stdout.once('data', resolve))
    const found = await once([`a /proc/${inside.pid}/ns/net 127.0.0.1 ${serverPort} tcp`])
    inside.kill()
    // The loopback there is down, so the server here is not reached.
    expect(found.a?.outcome).toBe('unreachable')
  })

  test('tries a hundred targets at the same time', async () => {
    const lines = Array.from({ length: 100 }, (_, i) => `p${i} - 127.0.0.1 ${serverPort} tcp`)
    expect(Object.values(await once(lines)).filter((one) => one.outcome === 'ok')).toHaveLength(100)
  })
})

describe('loop', () => {
  test('tries at most twice a second, and follows changes of the targets', async () => {
    await loop([`a - 127.0.0.1 ${serverPort} tcp`], 500)
    await expect.poll(() => startsOf('a', 'ok').length).toBeGreaterThanOrEqual(5)
    await loop(['a - 127.0.0.1 1 tcp', `b - 127.0.0.1 ${serverPort} tcp`], 500)
    await expect.poll(() => startsOf('a', 'refused').length).toBeGreaterThanOrEqual(2)
    await expect.poll(() => startsOf('b', 'ok').length).toBeGreaterThanOrEqual(2)
    expect(await latestAttempts(node, 'r1')).toEqual({ tried: 2, connected: 1 })
    await stopProbe(node, 'r1')
    const times = results().attempts.flatMap((one) => (one.id === 'a' ? [one.atMs] : []))
    const steps = times.slice(1).map((time, index) => time - (times[index] ?? 0))
    expect(steps.toSorted((a, b) => a - b)[Math.floor(steps.length / 2)]).toBeGreaterThan(400)
    expect(results().broken).toBe(0)
  })

  test('attempts of long ago say nothing of now', async () => {
    mkdirSync(folder, { recursive: true })
    writeFileSync(join(folder, 'results'), `old\t${Date.now() - 60_000}\t1\tok\t\t\n`)
    expect(await latestAttempts(node, 'r1')).toEqual({ tried: 0, connected: 0 })
  })

  test('a kubelet that restarts is no lost path, as in the summary of the run', async () => {
    mkdirSync(folder, { recursive: true })
    const lines = [`a/b>node:s1:10250\t${Date.now()}\t1\trefused`, `a/b>service:a/c:80\t${Date.now()}\t1\trefused`]
    writeFileSync(join(folder, 'results'), lines.map((line) => `${line}\t\t\n`).join(''))
    expect(await latestAttempts(node, 'r1')).toEqual({ tried: 2, connected: 1 })
  })

  test('takes the place of the probe of a release in shell, and keeps its results', async () => {
    mkdirSync(folder, { recursive: true })
    writeFileSync(join(folder, 'results'), 'old\t1800000000000\t1\tok\t\t\n')
    const earlier = ['--unit=cni-migrate-r1-probe', '--property=RuntimeMaxSec=60000ms', '--', 'sleep', '60']
    expect(await node.run({ argv: ['systemd-run', ...earlier] })).toMatchObject({ code: 0 })
    await loop([`a - 127.0.0.1 ${serverPort} tcp`], 100)
    await expect.poll(() => startsOf('a', 'ok').length).toBeGreaterThan(0)
    expect(startsOf('old', 'ok')).toHaveLength(1)
  })

  test('ends when its results reach 64 MiB, and adds none when it is started again', async () => {
    const results = join(folder, 'results')
    mkdirSync(folder, { recursive: true })
    writeFileSync(results, '')
    truncateSync(results, 64 * 1024 ** 2 - 1)
    const sizeAtEnd = async () => {
      await loop([`a - 127.0.0.1 ${serverPort} tcp`], 20)
      await expect.poll(() => existsSync(join(node.root, 'units/cni-migrate-r1-probe'))).toBe(false)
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
      `mute - 127.0.0.1 ${mutePort} http`,
      `dns - 127.0.0.1 ${dnsPort} dns:web.shop.svc.cluster.local`,
      `pod /proc/${pod.pid}/ns/net 127.0.0.1 1 tcp`,
    ]
    await loop(lines, 200, 2000)
    try {
      await expect.poll(() => startsOf('pod', 'unreachable').length).toBeGreaterThanOrEqual(3)
      pod.kill()
      await expect.poll(() => startsOf('pod', 'no-netns').length).toBeGreaterThanOrEqual(2)
    } finally {
      pod.kill()
      await finishProbe(node, 'r1', { intervalMs: 200, attemptMs: 2000 })
    }
    const [first, second] = results()
      .attempts.filter(({ id }) => id === 'mute')
      .sort((a, b) => a.atMs - b.atMs)
    expect(second.atMs).toBeLessThan(first.atMs + first.durationMs)
    expect(startsOf('mute', 'timeout')).toHaveLength(startsOf('dns', 'ok').length)
  })
})

test('of a forbidden pair, a handshake alone is no connection', async () => {
  const inPod = `ip link set lo up && iptables -A INPUT -p tcp --dport 81 ! --syn -j DROP && exec "$0" -e "$1"`
  const listen = `let left = 2
    for (const port of [80, 81]) require('net').createServer().listen(port, '127.0.0.1', () => --left || console.log('ready'))`
  const pod = spawn('unshare', ['--net', 'sh', '-c', inPod, process.execPath, listen], { stdio: 'pipe' })
  onTestFinished(() => void pod.kill())
  await new Promise((resolve) => pod.stdout.once('data', resolve))
  const lines = [80, 81].map((port) => `${port} /proc/${pod.pid}/ns/net 127.0.0.1 ${port} forbidden`)
  expect(await once(lines, 10_000)).toMatchObject({
    80: { outcome: 'ok' },
    81: { outcome: 'half-open' },
  })
})
