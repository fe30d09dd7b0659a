import { mkdirSync, writeFileSync } from 'node:fs'
import net from 'node:net'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { afterEach, beforeEach, expect, test } from 'vitest'
import type { KubeApi } from '../../../src/access/kube/api.ts'
import { policySpecSchema } from '../../../src/access/kube/policy-spec.ts'
import { watchFreshPods } from '../../../src/evidence/baseline/fresh-pods.ts'
import { watchPods } from '../../../src/evidence/baseline/observed/pod-lives.ts'
import { readAttachments } from '../../../src/evidence/outages/attachments.ts'
import { type LocalNode, localNode } from '../../access/ssh/local-node.ts'
import { clusterFacts } from '../../traffic/probes/cluster-facts.ts'

let node: LocalNode
let server: net.Server
beforeEach(() => {
  node = localNode('n1')
  server = net.createServer((socket) => socket.on('error', () => {}).end())
})
afterEach(() => {
  server.close()
  node.remove()
})

const clock = {
  nowMs: () => Date.now(),
  sleep: (ms: number, signal?: AbortSignal) => sleep(ms, undefined, { ...(signal ? { signal } : {}) }),
}

/** A port where nothing listens yet. */
async function freePort(): Promise<number> {
  const one = net.createServer()
  await new Promise<void>((resolve) => one.listen(0, '127.0.0.1', resolve))
  const { port } = one.address() as net.AddressInfo
  await new Promise((resolve) => one.close(resolve))
  return port
}

test('a pod that starts meanwhile connects from its first moment on: refused at first, then not', async () => {
  const port = await freePort()
  const facts = clusterFacts([{ namespace: 'shop', name: 'web', node: 'n1', ip: '127.0.0.1', ports: [port] }])
  const policy = policySpecSchema.parse({ podSelector: {}, policyTypes: ['Ingress'], ingress: [{}] })
  Object.assign(facts.kube, {
    namespaces: [],
    cilium: { daemonSet: null },
    policies: [{ namespace: 'shop', name: 'in', spec: policy }],
  })
  Object.assign(facts.nodes.n1 ?? {}, { host: { clockOffsetMs: 0 }, k3s: { flags: {} } })
  const created = {
    metadata: { name: 'job', namespace: 'infra', uid: 'the-uid', resourceVersion: '2' },
    spec: { nodeName: 'n1', containers: [] },
    status: { phase: 'Pending' },
  }
  let isSent = false
  const kube = {
    raw: async (path: string) => ({
      status: 200,
      body: path.endsWith('/v1')
        ? '{"resources":[{"name":"pods","kind":"Pod"}]}'
        : '{"metadata":{"resourceVersion":"1"},"items":[]}',
    }),
    async *follow(_path: string, { signal }: { signal: AbortSignal }) {
      if (!isSent) yield { type: 'ADDED', object: created }
      isSent = true
      await clock.sleep(60_000, signal).catch(() => {})
    },
  } as unknown as KubeApi
  // The times below count from the request, not from sending the program.
  await readAttachments(node)
  const results = join(node.varLib, 'cni', 'results')
  mkdirSync(results, { recursive: true })
  const networkReady = clock.sleep(300).then(() => {
    const cache = {
      containerId: '0123',
      cniArgs: Object.entries({ K8S_POD_NAME: 'job', K8S_POD_UID: 'the-uid' }),
      result: { interfaces: [{ sandbox: '/proc/self/ns/net' }], ips: [{ address: '10.42.0.9/24' }] },
    }
    writeFileSync(join(results, 'cbr0-0123-eth0'), JSON.stringify(cache))
  })
  const allowed = networkReady
    .then(() => clock.sleep(1_000))
    .then(() => new Promise<void>((resolve) => server.listen(port, '127.0.0.1', resolve)))
  const over = new AbortController()
  const pods = watchPods(kube, clock, over.signal)
  pods.add(facts.kube.pods)
  const nodes = { names: ['n1'], get: () => node, close: async () => {} }
  const { freshPods, problem } = await watchFreshPods(nodes, pods, facts, [], { clock, durationMs: 3_000 })
  over.abort()
  await allowed
  expect(problem).toBeNull()
  expect(freshPods).toMatchObject([{ pod: 'infra/job', node: 'n1', to: 'shop/web', port }])
  const outcomes = freshPods[0]?.attempts.map(([, , outcome]) => outcome) ?? []
  expect(outcomes[0]).toBe('refused')
  expect(outcomes.at(-1)).toBe('ok')
})
