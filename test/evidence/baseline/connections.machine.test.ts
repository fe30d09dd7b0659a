import { existsSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs'
import net from 'node:net'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { UnreachableError } from '../../../src/access/ssh/errors.ts'
import { type AttemptsOnNode, watchConnections } from '../../../src/evidence/baseline/connections.ts'
import { removeAbandoned, thisOwner, type WatchOwner, watchName } from '../../../src/evidence/baseline/watch-owner.ts'
import type { Target } from '../../../src/traffic/probes/pairs.ts'
import { type LocalNode, localNode } from '../../access/ssh/local-node.ts'

let node: LocalNode
let server: net.Server
let target: Target
beforeEach(async () => {
  node = localNode('n1')
  server = net.createServer((socket) => socket.on('error', () => {}).end())
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  const port = (server.address() as net.AddressInfo).port
  target = { id: `a>b:${port}`, netns: '-', address: '127.0.0.1', port, kind: 'tcp' }
})
afterEach(() => {
  server.close()
  node.remove()
})

const nodes = () => ({ names: ['n1'], get: () => node, close: async () => {} })
const pace = { intervalMs: 200, attemptMs: 1000, lifetimeMs: 60_000 }
const units = () => readdirSync(join(node.root, 'units'))
const now = () => Date.now()
const owner = (over: Partial<WatchOwner> = {}) => thisOwner(now(), now() + 60_000).then((own) => ({ ...own, ...over }))
const attemptsOf = (seen: readonly AttemptsOnNode[]) => seen.flatMap(({ attempts }) => attempts)

describe('watching', () => {
  test('results are read piece by piece, each attempt once, and nothing stays on the node', async () => {
    const watch = watchConnections(nodes(), watchName(now(), 1), await owner(), pace)
    await watch.point(new Map([['n1', [target]]]))
    const all = []
    for (let pieces = 0; pieces < 3;) {
      const piece = attemptsOf(await watch.read())
      if (piece.length > 0) pieces++
      all.push(...piece)
    }
    const { seen, problems } = await watch.end()
    all.push(...attemptsOf(seen))
    expect(problems).toEqual([])
    expect(all.length).toBeGreaterThanOrEqual(3)
    expect(all.every(({ id, outcome }) => id === target.id && outcome === 'ok')).toBe(true)
    const times = all.map(({ atMs }) => atMs)
    expect(times).toEqual([...new Set(times)].sort((a, b) => a - b))
    expect(units()).toEqual([])
    expect(await node.left()).toEqual([])
    expect(await watch.end()).toEqual({ seen: [], problems: [] })
  })

  test('at the end it waits for attempts that have begun, because slow ones are those that fail', async () => {
    const mute = net.createServer((socket) => socket.on('error', () => {}))
    await new Promise<void>((resolve) => mute.listen(0, '127.0.0.1', resolve))
    const port = (mute.address() as net.AddressInfo).port
    const watch = watchConnections(nodes(), watchName(now(), 1), await owner(), { ...pace, attemptMs: 1500 })
    await watch.point(new Map([['n1', [target, { ...target, id: 'mute', port, kind: 'http' }]]]))
    const quick = () => watch.read().then((seen) => attemptsOf(seen).filter(({ id }) => id === target.id).length)
    await expect.poll(quick).toBeGreaterThan(0)
    const { seen } = await watch.end()
    mute.close()
    const ended = attemptsOf(seen).filter(({ id }) => id === 'mute')
    expect(ended.length).toBeGreaterThan(0)
    expect(ended.every(({ outcome, durationMs }) => outcome === 'timeout' && durationMs >= 1500)).toBe(true)
    expect(units()).toEqual([])
    expect(await node.left()).toEqual([])
  })

  test('a node that does not answer for a while is asked again, and is reported if it does not answer at the end', async () => {
    const watch = watchConnections(nodes(), watchName(now(), 1), await owner(), pace)
    await watch.point(new Map([['n1', [target]]]))
    node.before = () => {
      throw new UnreachableError('n1: the cable is out', { host: 'n1' })
    }
    expect(await watch.read()).toEqual([])
    node.before = undefined
    await expect.poll(async () => attemptsOf(await watch.read()).length).toBeGreaterThan(0)
    node.before = () => {
      throw new UnreachableError('n1: the cable is out', { host: 'n1' })
    }
    expect(await watch.end()).toEqual({ seen: [], problems: ['n1: the cable is out'] })
    node.before = undefined
    expect(units().length).toBe(1)
    const later = await owner()
    await removeAbandoned(node, { ...later, pid: later.pid + 1 }, now() + 120_000)
    expect(units()).toEqual([])
  })

  test('the probe on the node ends by itself after its lifetime', async () => {
    const watch = watchConnections(nodes(), watchName(now(), 1), await owner(), { ...pace, lifetimeMs: 1000 })
    await watch.point(new Map([['n1', [target]]]))
    expect(units().length).toBe(1)
    await expect.poll(() => units()).toEqual([])
    await watch.end()
  })

  test('nothing is written to a node without pairs', async () => {
    const watch = watchConnections(nodes(), watchName(now(), 1), await owner(), pace)
    await watch.point(new Map([['n1', []]]))
    expect(await node.left()).toEqual([])
    expect(await watch.end()).toEqual({ seen: [], problems: [] })
  })
})

describe('watches of killed processes', () => {
  const folder = (name: string) => join(node.varLib, 'cni-migrate', name)
  const left = (name: string, text: string) => {
    mkdirSync(join(folder(name), 'probe'), { recursive: true })
    writeFileSync(join(folder(name), 'owner'), text)
  }

  test('are removed if the process is gone, the time is over or the owner is unreadable', async () => {
    const self = await owner()
    // Linux gives no process a number this high.
    left('evidence-dead', JSON.stringify({ ...self, pid: 4_194_305 }))
    left('evidence-over', JSON.stringify({ ...self, host: 'elsewhere', untilMs: now() - 1 }))
    left('evidence-torn', '{"host":')
    left('evidence-elsewhere', JSON.stringify({ ...self, host: 'elsewhere' }))
    left('evidence-alive', JSON.stringify({ ...self, pid: process.ppid, startTicks: undefined }))
    left('20261121-abc', JSON.stringify({ ...self, pid: 4_194_305 }))
    expect((await removeAbandoned(node, self, now())).sort()).toEqual([
      'evidence-dead',
      'evidence-over',
      'evidence-torn',
    ])
    expect(readdirSync(folder('.')).sort()).toEqual(['20261121-abc', 'evidence-alive', 'evidence-elsewhere'])
  })

  test('on a node without any, nothing happens', async () => {
    expect(await removeAbandoned(node, await owner(), now())).toEqual([])
    expect(existsSync(folder('.'))).toBe(false)
  })
})
