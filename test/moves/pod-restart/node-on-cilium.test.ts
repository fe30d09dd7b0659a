import { spawnSync } from 'node:child_process'
import { mkdtempSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import type { Command } from '../../../src/access/ssh/node.ts'
import { onCiliumLabel } from '../../../src/cluster/cilium/labels.ts'
import { nodeOnCilium } from '../../../src/moves/pod-restart/node-on-cilium.ts'
import { noting } from '../../support/fake-guards.ts'
import { NodesApi } from '../../support/nodes-api.ts'

const task = noting(new Map())

/** The node a1: its commands run on this machine, and its agent is recreated as soon as it is deleted. */
function onA1(confDir: string) {
  const api = new NodesApi()
  const { a1 } = api.facts.nodes
  if (!a1) throw new Error('no node a1')
  a1.k3s.cni.confDir = confDir
  for (const name of readdirSync(confDir)) {
    const path = join(confDir, name)
    a1.cni.files[path] = { path, type: 'file', sizeBytes: 1, mode: 0o600, text: null, sha256: null }
  }
  const agent = { node: 'a1', ready: true, startedMs: 1, waiting: null, restarts: 0, annotations: {} }
  api.facts.kube.cilium.agents = [{ ...agent, name: 'former' }]
  const deleted: string[] = []
  const kube = Object.assign(api.world.kube, {
    delete: async (_kind: object, name: string) => {
      deleted.push(name)
      api.facts.kube.cilium.agents = [{ ...agent, name: `${name}-anew` }]
    },
  })
  const run = async ({ argv: [program = '', ...args], stdin }: Command) => {
    const { status, stderr } = spawnSync(program, args, { input: String(stdin), encoding: 'utf8' })
    return { kind: 'exited', code: status, stdout: '', stderr, durationMs: 1 }
  }
  const world = Object.assign(api.world, { kube, nodes: { get: () => ({ name: 'a1', run }) } }) as typeof api.world
  return { api, world, deleted }
}

/** A folder with these files. Each contains its own name. */
function folder(...names: string[]): string {
  const path = mkdtempSync(join(tmpdir(), 'node-on-cilium-'))
  for (const name of names) writeFileSync(join(path, name), name)
  return path
}

const texts = (path: string) =>
  Object.fromEntries(readdirSync(path).map((name) => [name, readFileSync(join(path, name), 'utf8')]))

test('undo restores the name of flannel’s configuration, and leaves files that were renamed before (P3)', async () => {
  const confDir = folder('10-flannel.conflist', '00-theirs.conf.cilium_bak')
  const { api, world, deleted } = onA1(confDir)
  const change = nodeOnCilium.diff(api.facts, 'a1', undefined)
  expect(change).toEqual({ confDir, strangers: [join(confDir, '00-theirs.conf.cilium_bak')] })
  if (!change || !('run' in nodeOnCilium.undo)) throw new Error('no change, or no undo')
  await nodeOnCilium.apply(world, 'a1', change, task)
  expect(deleted).toEqual(['former'])
  expect(api.node('a1').labels).toEqual(onCiliumLabel)
  // What the agent has done by then.
  const ofCilium = folder('05-cilium.conflist', '10-flannel.conflist.cilium_bak', '00-theirs.conf.cilium_bak')
  await nodeOnCilium.undo.run(
    world,
    'a1',
    { confDir: ofCilium, strangers: change.strangers.map((path) => path.replace(confDir, ofCilium)) },
    task,
  )
  expect(texts(ofCilium)).toEqual({
    '10-flannel.conflist': '10-flannel.conflist.cilium_bak',
    '00-theirs.conf.cilium_bak': '00-theirs.conf.cilium_bak',
  })
  expect(deleted).toEqual(['former', 'former-anew'])
  expect(api.node('a1').labels).toEqual({})
})

test('undo does not start an agent that a guard keeps stopped: it could cut the node off again', async () => {
  const confDir = folder('05-cilium.conflist', '10-flannel.conflist.cilium_bak')
  const { api, world, deleted } = onA1(confDir)
  Object.assign(api.facts.nodes.a1 ?? {}, { guards: { runs: [], holdsAgent: true } })
  if (!('run' in nodeOnCilium.undo)) throw new Error('no undo')
  await nodeOnCilium.undo.run(world, 'a1', { confDir, strangers: [] }, task)
  expect(deleted).toEqual([])
  expect(texts(confDir)).toEqual({ '10-flannel.conflist': '10-flannel.conflist.cilium_bak' })
})

test('undo keeps a configuration that K3s has written in the meantime', async () => {
  const confDir = folder('05-cilium.conflist', '10-flannel.conflist.cilium_bak', '10-flannel.conflist')
  const { world } = onA1(confDir)
  if (!('run' in nodeOnCilium.undo)) throw new Error('no undo')
  await nodeOnCilium.undo.run(world, 'a1', { confDir, strangers: [] }, task)
  expect(texts(confDir)).toEqual({ '10-flannel.conflist': '10-flannel.conflist' })
})

test('fails while the API does not answer, instead of missing the old agent', async () => {
  const { api, world, deleted } = onA1(folder())
  Object.assign(api.facts.kube, { reachable: false, error: 'refused' })
  const agents = api.facts.kube.cilium.agents.splice(0)
  await expect(nodeOnCilium.apply(world, 'a1', { confDir: '', strangers: [] }, task)).rejects.toThrow(/does not answer/)
  Object.assign(api.facts.kube, { reachable: true, error: null })
  api.facts.kube.cilium.agents = agents
  await nodeOnCilium.apply(world, 'a1', { confDir: '', strangers: [] }, task)
  expect(deleted).toEqual(['former'])
})
