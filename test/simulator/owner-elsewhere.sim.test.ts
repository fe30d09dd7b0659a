/** The refusals that protect the owner's changes also stop a rollback that has taken the move over. */
import { describe, expect, test } from 'vitest'
import { parseFacts } from '../../src/collect/schema.ts'
import { plannedChanges } from '../../src/rollback/drift/changes.ts'
import { originFile } from '../../src/rollback/take-over/origin.ts'
import { inRollback, judged } from '../support/rules.ts'
import { inventoryOf } from './base.ts'
import { configFile } from './cluster/k3s.ts'
import { makeCluster } from './cluster/make.ts'
import { differences, endStateOf } from './end-state.ts'
import { deeds, deployed, repairs, rest, shapeWith } from './owner/deeds.ts'
import { Site } from './owner/site.ts'
import { Simulation } from './simulation.ts'
import { remove } from './spare-node.ts'
import { takeOver } from './take-over.ts'

const cluster = new Simulation(makeCluster(shapeWith(2), 1))
remove(cluster)
const plain = inventoryOf(shapeWith(1))
const secret = 'not-for-the-nodes'
const flannel = new Site(cluster, {
  ...plain,
  cilium: { ...plain.cilium, values: { azure: { clientSecret: secret } } },
})
const leftOver = {
  apiVersion: 'cilium.io/v2',
  kind: 'CiliumNetworkPolicy',
  metadata: { namespace: 'shop', name: 'old' },
}
flannel.state.cilium.kinds = ['ciliumnetworkpolicies']
flannel.state.objects['CiliumNetworkPolicy shop/old'] = leftOver

async function after(from: Site, command: string): Promise<Site> {
  const site = from.fork()
  expect(await site.type(command)).toBeNull()
  await rest(site)
  site.simulation.trace = []
  return site
}
const trial = await after(flannel, 'run --until trial')
const commit = await after(trial, 'resume --until commit-agents')
const lastValues = await after(commit, 'resume --until cilium-alone')
const moments = { trial, commit, lastValues }

const addFlag =
  (line: string) =>
  ({ state }: Site) => {
    state.nodes.s1.files[configFile].text += `${line}\n`
  }
const changes = {
  ...deeds,
  'deletes the HelmChart object': ({ state }: Site) => delete state.objects['HelmChart kube-system/cilium'],
  'switches kube-proxy off': addFlag('disable-kube-proxy: true'),
  'switches the policy controller off': addFlag('disable-network-policy: true'),
  'switches flannel off': addFlag('flannel-backend: none'),
}

async function changed(from: Site, deed: string): Promise<Site> {
  const site = from.fork()
  await changes[deed](site)
  await rest(site)
  return site
}
const elsewhere = (site: Site): Site => Object.assign(site.fork(), { runs: [], inventory: plain })

function editOrigin(site: Site, edit: (origin) => object, node = 's1'): Site {
  const file = site.state.nodes[node].files[originFile]
  file.text = JSON.stringify(edit(JSON.parse(file.text)))
  return site
}
const ofEarlierRelease = (site: Site) => editOrigin(site.fork(), ({ moveStart: _, ...origin }) => origin)

class Checked extends Error {}

/** What the checks of a rollback say, without the rollback. */
async function checked(site: Site, command = 'rollback'): Promise<string> {
  const lines: string[] = []
  const context = (given) => ({
    ...given,
    async checkRollback(...args) {
      for (const { level, detail, fix } of await given.checkRollback(...args)) lines.push(`${level}: ${detail}; ${fix}`)
      throw new Checked()
    },
  })
  const ending = Object.assign(site, { mistake: { context } }).type(command)
  const refusal = await ending.catch((error) => (error instanceof Checked ? null : Promise.reject(error)))
  site.mistake = {}
  return refusal?.replace(/\nnext: .*/, '') ?? lines.join('\n')
}

const refused = /^blocks: /m
const keepingCilium = 'rollback --to before-switch'
const always = Object.keys(moments)
const refusals: [deed: string, words: string, moments: string[], command?: string][] = [
  ['upgrades Cilium', 'Cilium is now 1.20.5, but the run was planned for 1.19.6', ['lastValues'], keepingCilium],
  ["upgrades Cilium with helm, past K3s' object", 'Cilium is now 1.20.5', ['lastValues'], keepingCilium],
  ['switches WireGuard on', 'unencrypted', always],
  ['gives Flux a HelmRelease', 'flux suspend', always],
  ['switches kube-proxy off', 'set disable-kube-proxy: false', always],
  ['switches the policy controller off', 'set disable-network-policy: false', always],
  ['switches flannel off', 'set flannel-backend: vxlan', always],
  ['writes a CiliumNetworkPolicy', '"cilium-policy-ends:shop/own"', ['commit', 'lastValues']],
  // Simulated nodes lack flannel's annotations, so in the trial too the new one counts as a node without flannel.
  ['adds a node', 'a2 joined the cluster', always],
]

describe.each(always)('%s: another machine says what the first one says', (moment) => {
  test('if nothing was changed', async () => {
    expect(await checked(elsewhere(moments[moment]))).toBe('')
  })

  test.each(refusals)('if the owner %s', async (deed, words, when, command = 'rollback') => {
    const site = await changed(moments[moment], deed)
    const other = elsewhere(site)
    const first = await checked(site, command)
    if (when.includes(moment))
      expect([first, first]).toEqual([expect.stringMatching(refused), expect.stringContaining(words)])
    else expect(first).not.toMatch(refused)
    expect(await checked(other, command)).toBe(first)
  })
})

test('without the HelmChart object, only another machine can roll back, because it plans with helm', async () => {
  const site = await changed(trial, 'deletes the HelmChart object')
  expect(await checked(elsewhere(site))).toBe('')
  expect(await checked(site)).toMatch(/^blocks: .*give the release back to K3s/)
})

test("a node that has joined with Cilium is refused also if the other machine's inventory lists it", async () => {
  const site = elsewhere(await changed(lastValues, 'adds a node'))
  expect(await checked(Object.assign(site, { inventory: inventoryOf(shapeWith(2)) }))).toMatch('a2 joined the cluster')
})

test('the switch back in the trial is not refused, and the rest of the rollback is', async () => {
  const site = elsewhere(await changed(await changed(trial, 'switches WireGuard on'), 'writes a CiliumNetworkPolicy'))
  expect(await site.type('rollback --to before-switch')).toBeNull()
  expect(await site.type('rollback')).toMatch('unencrypted')
})

test('a take-over that prepares the nodes again does not take the changes for its own', async () => {
  const second = elsewhere(await changed(await changed(trial, 'switches WireGuard on'), 'writes a CiliumNetworkPolicy'))
  expect(await second.type('rollback --to before-switch')).toBeNull()
  const third = elsewhere(second)
  const kept = third.state.nodes.s1.files[originFile].text
  expect(await third.type('resume --until proved')).toBeNull()
  expect(third.state.nodes.s1.files[originFile].text).not.toBe(kept)
  expect(await third.type('resume --until trial')).toBeNull()
  expect(await checked(elsewhere(third))).toMatch(/shop\/own.*unencrypted/s)
})

test('a take-over that has finished the move with an upgraded Cilium can roll it back', async () => {
  const site = elsewhere(await changed(trial, 'upgrades Cilium'))
  expect(await site.type('resume')).toBeNull()
  expect(await checked(site)).toBe('')
})

test('the advice leads to a rollback that does not bring the upgrade back', async () => {
  const site = elsewhere(await changed(lastValues, 'upgrades Cilium'))
  for (const words of ['bring Cilium back', 'take it over again']) {
    const before = endStateOf(site.state)
    const { code, error } = await site.exit('rollback --to before-switch')
    expect([code, error]).toEqual([3, expect.stringContaining(words)])
    expect(differences(before, endStateOf(site.state)).filter((line) => !/lock|Lease/.test(line))).toEqual([])
    for (const [advice, repair] of repairs) if (advice.test(error)) await repair(site, ...advice.exec(error).slice(1))
    await rest(site)
  }
  expect(await site.type('rollback --to before-switch')).toBeNull()
  expect(deployed(site.state).version).toBe('1.19.6')
})

describe('a move that an earlier release began', () => {
  test('is told of every CiliumNetworkPolicy, and rolled back with a warning', async () => {
    const site = elsewhere(ofEarlierRelease(await changed(trial, 'writes a CiliumNetworkPolicy')))
    const said = await checked(site)
    expect(said).toMatch(/policy shop\/old.*policy shop\/own/s)
    expect(said).toMatch(/^unknown: .*cannot tell whether somebody has changed them/m)
    expect(await site.type('rollback')).toBeNull()
  })

  test.each([
    ['switches kube-proxy off', 'set disable-kube-proxy: false'],
    ['switches flannel off', 'set flannel-backend: vxlan'],
  ])('is refused if the owner %s', async (deed, words) => {
    expect(await checked(elsewhere(ofEarlierRelease(await changed(trial, deed))))).toMatch(words)
  })

  test('is compared with the earlier run, if this machine has it', async () => {
    const site = ofEarlierRelease(await changed(lastValues, 'upgrades Cilium'))
    const { run, go } = await takeOver(site.simulation, { run: site.runs[0].of }, site.inventory, true)
    const refusal = await go(site.simulation, 'back', 'proved')
    expect(refusal).toMatch('the run was planned for 1.19.6')
    expect(refusal).not.toMatch('shop/old')
    expect(parseFacts(JSON.parse(JSON.stringify(run.facts)), '', '').moveStart).toEqual(run.facts.moveStart)
  })
})

describe('what the nodes keep', () => {
  const keptOn = (node: string) => trial.state.nodes[node].files[originFile].text

  test('has no secret, and no values on an agent', () => {
    expect(keptOn('s1')).toMatch('clientSecret')
    expect(keptOn('s1')).not.toMatch(secret)
    expect(keptOn('a1')).not.toMatch('moveStart')
  })

  test("an agent's record hides no policy", async () => {
    const site = elsewhere(await changed(trial, 'writes a CiliumNetworkPolicy'))
    editOrigin(site, (origin) => ({ ...origin, moveStart: { policies: ['shop/own'], flags: {} } }), 'a1')
    expect(await checked(site)).toMatch('shop/own')
  })

  test.each([
    { policies: 'shop/own' },
    { flags: { 'cluster-cidr': '10.0.0.0/8\nwrite-kubeconfig: /etc/shadow' } },
    { release: { install: 'helm', versions: ['1.19.6; reboot'], valueSets: [''] } },
  ])('is refused if it is %j', async (planted) => {
    const site = editOrigin(elsewhere(trial), (origin) => ({
      ...origin,
      moveStart: { ...origin.moveStart, ...planted },
    }))
    expect(await site.type('rollback')).toMatch(`s1: ${originFile} was not written by migrate: moveStart`)
  })
})

test('a node of the run that the inventory lacks stops the rollback, until it is deleted from the cluster', () => {
  const { inventory, plan, facts } = trial.runs[0].of
  const changes = plannedChanges(plan.steps)
  const withoutA1 = <Node extends { name: string }>(nodes: Node[]) => nodes.filter(({ name }) => name !== 'a1')
  const run = { inventory: { ...inventory, nodes: withoutA1(inventory.nodes) }, facts, changes }
  const found = (nodes) =>
    judged(
      ['uninstalls-cilium'],
      { ...facts, kube: { ...facts.kube, nodes } },
      { ...inRollback(facts, changes), ...run },
    ).filter(({ id }) => id === 'nodes-of-run')
  expect(found(facts.kube.nodes)).toMatchObject([
    {
      level: 'blocks',
      detail: expect.stringMatching(/^a1 is missing from the inventory/),
      fix: expect.stringMatching(/^put a1 back .* kubectl delete node a1\. .*"node-left-behind:a1"$/),
    },
  ])
  expect(found(withoutA1(facts.kube.nodes))).toEqual([])
})
