import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import net from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { UnreachableError } from '../../../src/access/ssh/errors.ts'
import {
  type OutageProbeOptions,
  outageProbe,
  readRecordedAttempts,
} from '../../../src/evidence/outages/outage-probe.ts'
import { outagesOf, summarize } from '../../../src/evidence/outages/outages.ts'
import type { Facts } from '../../../src/model/facts/facts.ts'
import { measure } from '../../../src/traffic/probes/reachability.ts'
import { type LocalNode, localNode } from '../../access/ssh/local-node.ts'
import { clusterFacts } from '../../traffic/probes/cluster-facts.ts'

let node: LocalNode
let folder: string
let server: net.Server
let port: number
beforeEach(async () => {
  nowMs = Date.now()
  node = localNode('n1')
  folder = mkdtempSync(join(tmpdir(), 'run-'))
  server = net.createServer((socket) => socket.on('error', () => {}).end('me\n'))
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  port = (server.address() as net.AddressInfo).port
})
afterEach(() => {
  server.close()
  node.remove()
  rmSync(folder, { recursive: true })
})

let nowMs: number
const options = (): OutageProbeOptions => ({
  nodes: { names: ['n1'], get: () => node, close: async () => {} },
  clock: { nowMs: () => nowMs },
  folder: (runId) => join(folder, runId, 'probe'),
  externalTargets: [],
})
const factsWith = (ports: number[], ip = '127.0.0.1'): Facts => {
  const facts = clusterFacts([{ namespace: 'a', name: 'web', node: 'n1', ip, ports }])
  facts.kube.services = []
  return facts
}
const pair = () => ({ id: `node:n1>a/web:${port}`, from: 'node:n1', to: 'a/web', port, kind: 'tcp' as const })

test('one connection is measured, with the address that the pod has now', async () => {
  const result = await measure(options().nodes, [pair()], factsWith([port]))
  expect(result).toMatchObject([{ from: 'node:n1', to: 'a/web', address: '127.0.0.1', port, outcome: 'ok' }])
})

test('the probe of a run starts once, follows the pods, and leaves only its results', async () => {
  let now = factsWith([port])
  const unit = join(node.root, 'units/cni-migrate-r1-probe')
  const probe = outageProbe(options())
  await probe.start('r1', now)
  await probe.start('r1', now)
  expect(existsSync(unit)).toBe(true)
  const results = join(node.varLib, 'cni-migrate/r1/probe/results')
  const lines = () => readFileSync(results, 'utf8').split('\n').length
  await expect.poll(lines).toBeGreaterThan(4)
  // After a resume, another process reads the pairs from the run's folder.
  now = factsWith([port])
  await outageProbe(options()).follow('r1', now)
  await probe.stop('r1', factsWith([port]))
  await probe.stop('r1', factsWith([port]))
  expect(existsSync(unit)).toBe(false)
  expect(await node.left()).toEqual([])
  const { attempts, broken } = await readRecordedAttempts(options().folder('r1'))
  expect(broken).toBe(0)
  expect(attempts.length).toBeGreaterThan(3)
  expect(summarize(outagesOf(attempts))).toMatchObject({ working: 1, interrupted: 0 })
})

test('a node that does not answer is left alone for a minute, then gets the new addresses', async () => {
  const probe = outageProbe(options())
  await probe.start('r1', factsWith([port]))
  const targets = () => readFileSync(join(node.varLib, 'cni-migrate/r1/probe/order'), 'utf8')
  let asked = 0
  node.before = () => {
    asked++
    throw new UnreachableError('n1: no route', { host: 'n1' })
  }
  const moved = factsWith([port], '127.0.0.2')
  await probe.follow('r1', moved)
  await probe.follow('r1', moved)
  expect(asked).toBe(1)
  node.before = undefined
  expect(targets()).not.toContain('127.0.0.2')
  nowMs += 60_000
  await probe.follow('r1', moved)
  expect(targets()).toContain('127.0.0.2')
  await probe.stop('r1', factsWith([port]))
})

test('a Service that was deleted in the trial is not probed in the commit, and one that lost its address is', async () => {
  const facts = factsWith([])
  const ports = [{ protocol: 'TCP', port, nodePort: null }]
  const service = { namespace: 'a', name: 'door', type: 'LoadBalancer', clusterIp: null, selector: {}, ports }
  const probed = async (services: object[]) => {
    await outageProbe(options()).start('r1', { ...facts, kube: { ...facts.kube, services } })
    const targets = join(node.varLib, 'cni-migrate/r1/probe/order')
    const text = existsSync(targets) ? readFileSync(targets, 'utf8') : ''
    await outageProbe(options()).stop('r1', factsWith([port]))
    return text
  }
  expect(await probed([{ ...service, addresses: ['127.0.0.1'] }])).toContain('load-balancer:127.0.0.1')
  expect(await probed([{ ...service, addresses: [] }])).toContain('load-balancer:127.0.0.1')
  expect(await probed([])).not.toContain('load-balancer:127.0.0.1')
})
