import { existsSync, readdirSync } from 'node:fs'
import net from 'node:net'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { afterEach, beforeEach, expect, test } from 'vitest'
import type { KubeApi } from '../../../src/access/kube/api.ts'
import { KubeUnreachableError } from '../../../src/access/kube/errors.ts'
import { policySpecSchema } from '../../../src/access/kube/policy-spec.ts'
import { UnreachableError } from '../../../src/access/ssh/errors.ts'
import { FailedError } from '../../../src/base/errors.ts'
import { rulesetNames } from '../../../src/cluster/netfilter/facts.ts'
import { type GatherProgress, gather } from '../../../src/evidence/baseline/gather.ts'
import type { Facts } from '../../../src/model/facts/facts.ts'
import { type LocalNode, localNode } from '../../access/ssh/local-node.ts'
import { neverMs } from '../../support/never.ts'
import { clusterFacts } from '../../traffic/probes/cluster-facts.ts'

let node: LocalNode
let server: net.Server
let facts: Facts
let accepted: number
beforeEach(async () => {
  node = localNode('n1')
  // This node has the machine's own network, whose traffic is not the test's.
  node.before = ({ argv }) => {
    if (argv.includes('watch-openings')) throw new FailedError('no packet sockets')
    return undefined
  }
  accepted = 0
  server = net.createServer((socket) => socket.destroy()).on('connection', () => accepted++)
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  const port = (server.address() as net.AddressInfo).port
  const pod = (name: string) => ({
    namespace: 'a',
    name,
    node: 'n1',
    ip: '127.0.0.1',
    ports: [port],
    netns: '/proc/self/ns/net',
  })
  facts = clusterFacts([pod('web'), pod('cli')])
  Object.assign(facts.kube, { reachable: true, services: [], nodes: [], namespaces: [], cilium: { daemonSet: null } })
  Object.assign(facts.nodes.n1 ?? {}, {
    host: { clockOffsetMs: 0 },
    network: { links: [] },
    unit: { role: 'server' },
    k3s: { flags: {} },
  })
})
afterEach(() => {
  server.close()
  node.remove()
})

/** An API that answers only what the cluster's id is. */
const away = () => Promise.reject(new KubeUnreachableError('the API is away'))
const kube: KubeApi = {
  get: async () => ({ apiVersion: 'v1', kind: 'Namespace', metadata: { name: 'kube-system', uid: 'the-uid' } }),

  list: away,
  create: away,
  patch: away,
  replace: away,
  delete: away,
  finalize: away,
  deleteNodeCondition: away,
  raw: away,
  follow: () => ({ [Symbol.asyncIterator]: () => ({ next: away }) }),
  close: async () => undefined,
}
const clock = {
  nowMs: () => Date.now(),
  sleep: (ms: number, signal?: AbortSignal) => sleep(ms, undefined, { ...(signal ? { signal } : {}) }),
}

const watching = (durationMs: number, over: Partial<Parameters<typeof gather>[0]> = {}) =>
  gather({
    cluster: 'lab',
    kube,
    clock,
    externalTargets: [],
    durationMs,
    intervalMs: 200,
    nodes: { names: ['n1'], get: () => node, close: async () => {} },
    look: async () => facts,
    probe: async (read) => read,
    interrupts: { stop: new AbortController().signal, abort: new AbortController().signal },
    onProgress: () => {},
    ...over,
  })
const clean = async () => (await node.left()).length === 0 && readdirSync(join(node.root, 'units')).length === 0

test('it tries the pairs again and again, lists what was not measured, and leaves nothing on the node', async () => {
  const reported: GatherProgress[] = []
  const evidence = await watching(5_000, { onProgress: (progress) => reported.push(progress) })
  expect(evidence).toMatchObject({ cluster: 'lab', clusterId: 'the-uid' })
  expect(evidence.untilMs - evidence.fromMs).toBeGreaterThanOrEqual(5_000)
  const ids = evidence.series.map(({ from, to }) => `${from}>${to}`).sort()
  expect(ids).toEqual(['a/cli>a/web', 'a/web>a/cli', 'node:n1>a/cli', 'node:n1>a/web'])
  for (const { attempts } of evidence.series) {
    expect(attempts.length).toBeGreaterThan(4)
    expect(attempts.every(([atMs, , outcome]) => outcome === 'ok' && atMs >= evidence.fromMs - 1000)).toBe(true)
  }
  // A knock shows only if the prober waits 0.2 s for a CPU.
  expect(accepted).toBeLessThan(evidence.series.flatMap(({ attempts }) => attempts).length / 4)
  expect(evidence.notMeasured.join()).toContain('the API is away')
  expect(evidence.notMeasured).toContain('your own connections on n1: no packet sockets')
  expect(reported[0]?.leftMs).toBeNull()
  expect(reported.at(-1)).toMatchObject({ leftMs: 0, pairs: 4, failures: 0 })
  expect(await clean()).toBe(true)
})

test.each([
  ['before', '-A FORWARD -j KUBE-ROUTER-FORWARD\n'],
  ['during', ''],
])("denied pairs are tried %s the watch, by whether kube-router's counters would count them", async (when, rules) => {
  const spec = policySpecSchema.parse({ podSelector: {}, policyTypes: ['Ingress'] })
  facts.kube.policies = [{ namespace: 'a', name: 'closed', spec }]
  Object.assign(facts.nodes.n1 ?? {}, { netfilter: { rulesets: { [rulesetNames[0]]: `*filter\n${rules}COMMIT\n` } } })
  const { series, fromMs } = await watching(2_000, { isLight: true })
  const times = series.flatMap(({ allowed, attempts }) => (allowed === false ? attempts : [])).map(([atMs]) => atMs)
  expect(times).not.toEqual([])
  expect(times.every((atMs) => atMs <= fromMs)).toBe(when === 'before')
  expect(await clean()).toBe(true)
})

test('after Ctrl-C, the results until then are kept', async () => {
  const controller = new AbortController()
  const evidence = await watching(neverMs, {
    interrupts: { stop: controller.signal, abort: new AbortController().signal },
    onProgress: ({ attempts }) => attempts > 8 && controller.abort(),
  })
  expect(evidence.untilMs - evidence.fromMs).toBeLessThan(neverMs)
  expect(evidence.series.flatMap(({ attempts }) => attempts).length).toBeGreaterThan(8)
  expect(await clean()).toBe(true)
})

test('after a second Ctrl-C, it stops without waiting for the node', async () => {
  const [stop, abort] = [new AbortController(), new AbortController()]
  let waitedFor = false
  const run = node.run
  node.run = async (command) => {
    if (!stop.signal.aborted) return run(command)
    waitedFor = true
    abort.abort()
    return new Promise(() => {})
  }
  const ended = watching(600_000, {
    interrupts: { stop: stop.signal, abort: abort.signal },
    onProgress: ({ attempts }) => attempts > 0 && stop.abort(),
  })
  await expect(ended).rejects.toThrow('stopped at once')
  expect(waitedFor).toBe(true)
})

test('if a node stops answering, its results until then are kept and the reason is listed', async () => {
  const evidence = await watching(8_000, {
    onProgress: ({ attempts }) => {
      if (attempts < 8) return
      node.before = () => {
        throw new UnreachableError('n1: no route', { host: 'n1' })
      }
    },
  })
  expect(evidence.series.flatMap(({ attempts }) => attempts).length).toBeGreaterThanOrEqual(8)
  expect(evidence.notMeasured).toContain('connections: n1: no route')
})

test('if the API does not answer, it fails before it changes anything on a node', async () => {
  facts.kube = { ...facts.kube, reachable: false, error: 'connection refused' }
  await expect(watching(5_000)).rejects.toThrow(FailedError)
  expect(existsSync(join(node.varLib, 'cni-migrate'))).toBe(false)
})
