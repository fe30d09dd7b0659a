import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import net from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from 'vitest'
import { tryTcp } from '../../src/access/tcp.ts'
import { askProbe } from '../../src/traffic/probes/requests.ts'
import { localNode } from './ssh/local-node.ts'

let folder: string
let server: net.Server
let port: number
let accepted: number

beforeEach(async () => {
  folder = mkdtempSync(join(tmpdir(), 'knock-'))
  accepted = 0
  server = net.createServer((socket) => socket.on('error', () => {}).end(String(accepted++))).listen(0, '127.0.0.1')
  await once(server, 'listening')
  port = (server.address() as net.AddressInfo).port
})
afterEach(() => {
  server.close()
  vi.unstubAllEnvs()
  rmSync(folder, { recursive: true })
})

/** The server accepts in order, so a connection of our own learns of all before it. */
const seenByServer = async () => Number((await once(net.connect(port, '127.0.0.1'), 'data'))[0])

function without(...programs: string[]): void {
  for (const name of programs) writeFileSync(join(folder, name), '#!/bin/sh\nexit 127\n', { mode: 0o755 })
  vi.stubEnv('PATH', `${folder}:${process.env.PATH}`)
}

async function probed(all: (string | number)[][], attemptMs = 10_000) {
  const node = localNode()
  onTestFinished(node.remove)
  const targets = all.map(([id, netns, address, port, kind]) => ({ id, netns, address, port, kind }))
  const { attempts } = await askProbe(
    node,
    'connect-probe',
    { targets, attemptMs },
    { mode: 'read', timeoutMs: 30_000 },
  )
  return Object.fromEntries(attempts.map(({ id, outcome }) => [id, outcome]))
}

test("a node's probe tells open from closed, and the server sees nothing", async () => {
  const open = ['tcp', 'wary'].map((kind) => [kind, '-', '127.0.0.1', port, kind])
  const outcomes = await probed([...open, ['closed', '-', '127.0.0.1', 1, 'tcp']])
  expect(outcomes).toEqual({ tcp: 'ok', wary: 'ok', closed: 'refused' })
  expect(await seenByServer()).toBe(0)
})

test.each(['perl', 'python3'])("so does the operator's, without %s", async (missing) => {
  without(missing)
  const outcomes = await Promise.all([1, port, 1, port].map((one) => tryTcp('127.0.0.1', one, one === port)))
  expect(outcomes).toEqual(['refused', 'open', 'refused', 'open'])
  expect(await seenByServer()).toBe(0)
})

test('a knock that is lost times out, and one without a route says so', async () => {
  const drop = 'ip link set lo up && iptables -A INPUT -p tcp --dport 81 -j DROP && echo && exec sleep 60'
  const pod = spawn('unshare', ['--net', 'sh', '-c', drop])
  onTestFinished(() => void pod.kill())
  await once(pod.stdout, 'data')
  const from = (id: string, address: string, to: number) => [id, `/proc/${pod.pid}/ns/net`, address, to, 'tcp']
  const targets = [from('lost', '127.0.0.1', 81), from('closed', '127.0.0.1', 82), from('far', '192.0.2.1', 80)]
  expect(await probed(targets, 1000)).toEqual({ lost: 'timeout', closed: 'refused', far: 'unreachable' })
})

test('with neither, the operator leaves a wary server alone, and others get a whole connection', async () => {
  without('perl', 'python3')
  expect(await tryTcp('127.0.0.1', port, true)).toBe('other')
  expect(await seenByServer()).toBe(0)
  expect(await tryTcp('127.0.0.1', port, false)).toBe('open')
  expect(await seenByServer()).toBe(2)
})
