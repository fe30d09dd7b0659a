import { expect, test } from 'vitest'
import { withoutFlannel } from '../../src/cluster/flannel/flags.ts'
import { k3sFlags } from '../../src/cluster/k3s/flags.ts'
import { isBlocking } from '../../src/engine/model.ts'
import { plan } from '../../src/engine/planner.ts'
import type { Facts } from '../../src/model/facts/facts.ts'
import { ciliumsAddon } from '../../src/rollback/recovery/forced-removal.ts'
import { runbookOf } from '../../src/run/chosen-runbook.ts'
import { wholeText } from '../report/plan-fixture.ts'
import { someFacts, someInventory } from '../support/some-facts.ts'

const meta = { id: 'p', createdAt: '2026-11-22T10:00:00Z', toolVersion: '0', cluster: 'lab', inventoryDigest: 'd' }
const runbook = runbookOf('cilium-crashloop-recovery', someInventory)
const planned = (facts: Facts) => plan(runbook, {}, facts, meta)
const changesOf = (facts: Facts) =>
  planned(facts)
    .steps.filter(({ kind, tasks, unread = [] }) => kind === 'change' && tasks.length + unread.length > 0)
    .map(({ stepId }) => stepId)

/** Flannel made every pod that runs. */
function onFlannel(): Facts {
  const facts = someFacts()
  for (const { cni, sandboxes } of Object.values(facts.nodes))
    for (const { id } of sandboxes ?? []) {
      const path = `/var/lib/cni/flannel/${id}`
      cni.files[path] = { path, type: 'file', sizeBytes: 900, mode: 0o600, text: null, sha256: null }
    }
  return facts
}

/** Two of three servers are cut off, and so the API is away. */
function incident(): Facts {
  const facts = onFlannel()
  const { kube } = facts
  delete facts.nodes.s1
  delete facts.nodes.s2
  const silent = { s1: 's1: no answer in 10 s', s2: 's2: no answer in 10 s' }
  return { ...facts, silent, kube: { ...kube, reachable: false, error: 'no server answers', nodes: [], pods: [] } }
}

test('two of three servers silent: the agents first, then whoever answers, and nothing stands in the way', () => {
  const { steps, findings } = planned(incident())
  expect(findings.filter(isBlocking)).toEqual([])
  expect(changesOf(incident())).toEqual([
    'cilium-agents',
    'backup',
    'etcd-snapshot',
    'quiet',
    'cilium-release',
    'former-guards',
    'cilium-leftovers',
    'pods',
    'services-served',
    'unquiet',
  ])
  const ids = steps.map(({ stepId }) => stepId)
  expect(ids.slice(0, 4)).toEqual(['lifeboat-answers', 'cilium-agents', 'nodes-back', 'control-plane-back'])
  for (const id of ['backup', 'former-guards', 'cilium-leftovers', 'pods'])
    expect(steps.find(({ stepId }) => stepId === id)).toMatchObject({
      targets: ['s1', 's2', 's3', 'a1'],
      unread: expect.arrayContaining(['s1', 's2']),
    })
  expect(steps.find(({ stepId }) => stepId === 'cilium-leftovers')?.guard?.targets).toEqual(['s1', 's2', 's3', 'a1'])
  expect(steps.find(({ stepId }) => stepId === 'cilium-agents')?.undo).toHaveProperty('impossible')
})

test('a restart of K3s that would rename a node blocks until that is accepted, and only if the run restarts K3s', () => {
  const facts = onFlannel()
  facts.nodes.a1.host.hostname = 'web'
  const names = () => {
    const steps = runbook.phases({}, facts).flatMap(({ steps }) => steps)
    const found = steps.find(({ id }) => id === 'restart-harmless')?.check(facts, {}, {}) ?? []
    return found.filter(isBlocking).flatMap(({ accept, detail }) => accept ?? detail)
  }
  expect(names()).toEqual([])
  for (const name of ['s1', 's2', 's3'])
    Object.assign(facts, k3sFlags.predict(facts, name, k3sFlags.diff(facts, name, { flags: withoutFlannel })))
  expect(names()).toEqual(['node-renamed:a1'])
})

test('the plan can be read: who is silent and why, what is looked at then, and how long is waited', () => {
  const text = wholeText(planned(incident()), 400)
  for (const name of ['s1', 's2'])
    expect(text).toContain(`- ${name}: the node is unreachable (${name}: no answer in 10 s)`)
  expect(text).toContain('power-cycle the node')
  expect(text).toMatch(/cilium-leftovers +Remove Cilium's .* and files \(s1\? s2\? s3\? a1\?, /)
  expect(text).toContain('s1, s2, s3, a1: the changes are not yet known')
  expect(text).toContain('try every 2 s for at most 60 min')
})

test('flannel switched off: K3s is stopped everywhere and started with flannel again', () => {
  const facts = incident()
  const k3s = facts.nodes.s3?.k3s
  if (!k3s) throw new Error('fixture')
  k3s.flags['flannel-backend'] = { value: 'none', from: '/etc/rancher/k3s/config.yaml' }
  k3s.files['/etc/rancher/k3s/config.yaml'] = {
    sha256: 'c'.repeat(64),
    mode: 0o600,
    uid: 0,
    gid: 0,
    text: 'flannel-backend: none\n',
  }
  const steps = changesOf(facts)
  expect(steps.slice(steps.indexOf('former-guards'))).toEqual([
    'former-guards',
    'stop-agents',
    'stop-servers',
    'flags',
    'cilium-leftovers',
    'start-servers',
    'start-agents',
    'pods',
    'services-served',
    'unquiet',
  ])
  expect(planned(facts).steps.find(({ stepId }) => stepId === 'stop-servers')).toMatchObject({
    targets: ['s1', 's2', 's3'],
    unread: ['s1', 's2'],
  })
})

test('without the lifeboat there is nothing to begin from', () => {
  const facts = incident()
  const silent = { ...facts.silent, s3: 's3: no answer in 10 s' }
  delete facts.nodes.s3
  expect(planned({ ...facts, silent }).findings.filter(isBlocking)).toMatchObject([
    { target: 's3', fix: expect.stringContaining('lifeboat in the inventory') },
  ])
})

test('a Cilium that is well is not taken away in haste', () => {
  const facts = onFlannel()
  facts.kube.cilium.daemonSet = { desired: 4, ready: 4, updated: 4, generation: 1, observed: 1 }
  expect(planned(facts).findings.filter(isBlocking)).toMatchObject([
    { fix: expect.stringContaining('cilium-to-flannel') },
  ])
  facts.kube.cilium.daemonSet.ready = 3
  expect(planned(facts).findings.filter(isBlocking)).toEqual([])
})

test('beside flannel on the same port every agent is ready, and Cilium fails all the same', () => {
  const facts = onFlannel()
  facts.kube.cilium.daemonSet = { desired: 4, ready: 4, updated: 4, generation: 1, observed: 1 }
  const tunnel = {
    name: 'cilium_vxlan',
    kind: 'vxlan',
    up: false,
    mtu: 1450,
    master: null,
    vxlanPort: 8472,
    addresses: [],
  }
  facts.nodes.s1?.network.links.push(tunnel)
  expect(planned(facts).findings.filter(isBlocking)).toEqual([])
})

test('where flannel runs and nothing of Cilium is left there is nothing to do', () => {
  expect(planned(onFlannel()).steps).toEqual([])
})

test('beside flannel, a pod that can not restart blocks only if it is on Cilium', () => {
  const names = (facts: Facts) => {
    facts.kube.pods.find(({ name }) => name === 'web-0').restartPolicy = 'Never'
    const gate = runbook
      .phases({}, facts)
      .flatMap(({ steps }) => steps)
      .find(({ id }) => id === 'nothing-ends')
    return gate.check(facts, {}, {}).flatMap(({ accept = [] }) => accept)
  }
  expect([names(onFlannel()), names(someFacts())]).toEqual([[], ['pod-ends:shop/web-0']])
})

test('once the agents are gone, a manifest that would install Cilium again blocks, until K3s skips it', () => {
  const names = (...paths: string[]) => {
    const facts = onFlannel()
    facts.nodes.s1.manifests = paths.map((path) => ({ path, sha256: 'same', modifiedMs: 0 }))
    const steps = runbook.phases({}, facts).flatMap(({ steps }) => steps)
    const found = steps.find(({ id }) => id === 'nothing-ends').check(facts, {}, { [`${ciliumsAddon}cni`]: '' })
    return found.flatMap(({ accept = [] }) => accept)
  }
  // The facts leave out a file that K3s skips.
  expect([names('app.yaml', 'cni.yaml'), names('app.yaml')]).toEqual([['manifest-applied:cni.yaml'], []])
})
