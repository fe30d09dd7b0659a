import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import net from 'node:net'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { sha256 } from '../../../src/engine/json.ts'
import { neverMs } from '../../support/never.ts'
import { reach, realSshd, someKeys } from './real-sshd.ts'
import { thinLine } from './thin-line.ts'

const sh = (text: string, more = {}) => ({ argv: ['sh', '-c', text], mode: 'read', timeoutMs: neverMs, ...more })
const program = randomBytes(4_600_000)

describe.each(['node-ssh', 'openssh'])('uploads with %s', (client) => {
  test('to six nodes fill no queue at 1 Mbit/s, and urgent commands pass them', async () => {
    const line = thinLine(1e6)
    const server = await realSshd(someKeys(), [], line)
    const names = ['n1', 'n2', 'n3', 'n4', 'n5', 'n6']
    const { nodes } = reach(names.map((name) => server.host(name, { client })))
    const ended: string[] = []
    for (const name of names)
      void nodes
        .get(name)
        .run(sh('wc -c', { stdin: program }))
        .catch(() => {})
        .then(() => ended.push(name))
    await expect.poll(() => line.carriedBytes).toBeGreaterThan(400_000)
    const urgent = await Promise.all(names.map((name) => nodes.get(name).run(sh('echo here', { isUrgent: true }))))
    expect(urgent.map(({ stdout }) => stdout)).toEqual(names.map(() => 'here\n'))
    expect(ended).toEqual([])
    // SSH's own windows would let in 2 MiB for each node.
    expect(line.mostQueuedBytes).toBeLessThan(700_000)
  })

  test('arrive whole, more of them than go at once, with the outputs and the exit code of their command', async () => {
    const server = await realSshd(someKeys())
    const { node } = reach([server.host('n1', { client })])
    const command = sh('echo before >&2; sha256sum; echo after >&2; exit 3', { stdin: program })
    const outcomes = await Promise.all(Array.from({ length: 6 }, () => node.run(command)))
    const expected = { kind: 'exited', code: 3, stdout: `${sha256(program)}  -\n`, stderr: 'before\nafter\n' }
    expect(outcomes).toMatchObject(Array(6).fill(expected))
  })

  test('end with a command that does not read them, and with a lost connection, and make room for the next', async () => {
    const server = await realSshd(someKeys())
    const { node } = reach([server.host('n1', { client })])
    for (const code of [1, 2, 3, 4, 5])
      expect(await node.run(sh(`exit ${code}`, { stdin: program }))).toMatchObject({ kind: 'exited', code })
    const before = server.logged(/request exec/)
    const stuck = [1, 2, 3, 4].map(() => node.run(sh('while echo; do sleep 0.2; done', { stdin: program })))
    await expect.poll(() => server.logged(/request exec/)).toBe(before + 4)
    server.cut()
    expect(await Promise.all(stuck)).toMatchObject(Array(4).fill({ kind: 'unknown' }))
    expect(await node.run(sh('wc -c', { stdin: program }))).toMatchObject({ stdout: '4600000\n' })
  })
})

test('a node that sends anything is alive, and one that is silent for 40 s is lost', async () => {
  const keys = someKeys()
  const server = await realSshd(keys, [], {
    carry: (from, to) => from.on('data', (bytes) => isHeld || to.write(bytes)),
  })
  let isHeld = false
  vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval'] })
  onTestFinished(() => void vi.useRealTimers())
  const { node } = reach([server.host('n1')])
  let heard = Promise.withResolvers<void>()
  const talking = net.createServer((socket) => {
    say = () => socket.write('x')
    socket.on('error', () => {})
    heard.resolve()
  })
  let say = () => {}
  await once(talking.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void talking.close())
  const stream = await node.connect('127.0.0.1', talking.address().port)
  await heard.promise
  stream.on('data', () => heard.resolve())
  const waiting = node.run(sh('while [ -d "$HOME" ]; do sleep 0.2; done'))
  await expect.poll(() => server.logged(/request exec/)).toBe(1)
  // From here on no keepalive is answered.
  isHeld = true
  for (let round = 0; round < 4; round++) {
    heard = Promise.withResolvers()
    say()
    await heard.promise
    vi.advanceTimersByTime(30_000)
  }
  expect(server.open()).toBe(1)
  vi.advanceTimersByTime(10_000)
  expect(await waiting).toMatchObject({ kind: 'unknown', reason: expect.stringContaining('Keepalive timeout') })
})
