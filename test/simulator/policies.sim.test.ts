/** Policies that name pods, nodes and the API by their addresses, in a move with the default settings. */
import { describe, expect, test } from 'vitest'
import { parseAllDocuments } from 'yaml'
import { exportedCorrections } from '../../src/cluster/policies/exported.ts'
import { inventoryOf } from './base.ts'
import { makeCluster } from './cluster/make.ts'
import { rest, shapeWith } from './owner/deeds.ts'
import { Site } from './owner/site.ts'
import { Simulation } from './simulation.ts'
import { remove } from './spare-node.ts'

function siteWith(spec: object): Site {
  const cluster = new Simulation(makeCluster(shapeWith(2), 1))
  remove(cluster)
  const site = new Site(cluster, inventoryOf(shapeWith(1)))
  site.state.objects['NetworkPolicy shop/by-address'] = {
    apiVersion: 'networking.k8s.io/v1',
    kind: 'NetworkPolicy',
    metadata: { namespace: 'shop', name: 'by-address' },
    spec,
  }
  return site
}
const corrections = ({ state }: Site) => Object.keys(state.objects).filter((key) => key.includes('shop/by-address-'))
const admission = ({ state }: Site) => Object.keys(state.objects).filter((key) => key.startsWith('ValidatingAdmission'))

async function saidOfCorrections(site: Site): Promise<string[]> {
  await site.type('verify')
  return site.verified.filter(({ id }) => id.startsWith('corrections-')).flatMap(({ id, accept }) => accept ?? id)
}

describe('the API at a server, and a port of the pods that none declares', async () => {
  const site = siteWith({
    podSelector: { matchLabels: { app: 'nightly' } },
    policyTypes: ['Egress'],
    egress: [
      { to: [{ ipBlock: { cidr: '192.168.77.11/32' } }], ports: [{ port: 6443 }] },
      { to: [{ ipBlock: { cidr: '10.42.0.0/16' } }], ports: [{ port: 7000 }] },
    ],
  })
  const both = ['NetworkPolicy shop/by-address-pods-out', 'CiliumNetworkPolicy shop/by-address-nodes']
  const stopped = await site.type('run --until adopt')

  test('are corrected before Cilium has a pod', () => {
    expect([stopped, corrections(site), admission(site)]).toEqual([null, both, []])
  })

  test('keep their corrections after the move, which export writes, and a rollback removes', async () => {
    const moved = site.fork()
    expect(await moved.type('resume')).toBeNull()
    const { simulation } = moved
    const file = await simulation.drive(() => simulation.process('alice', ({ kube }) => exportedCorrections(kube)))
    const exported = parseAllDocuments(file).map((one) => one.toJS())
    expect(exported.map(({ kind, metadata }) => `${kind} ${metadata.namespace}/${metadata.name}`)).toEqual(both)
    await rest(moved)
    expect(await moved.type('rollback')).toBeNull()
    expect([corrections(moved), admission(moved), moved.state.cilium.kinds]).toEqual([[], [], []])
  })

  test('are named by verify once they no longer fit', async () => {
    const moved = site.fork()
    expect(await moved.type('resume')).toBeNull()
    expect(await saidOfCorrections(moved)).toEqual([])
    const { objects } = moved.state
    const policy = objects['NetworkPolicy shop/by-address']
    objects['NetworkPolicy shop/by-address'] = { ...policy, spec: { ...policy.spec, egress: [] } }
    const names = ['shop/by-address-pods-out', 'shop/by-address-nodes']
    expect(await saidOfCorrections(moved)).toEqual(names.map((name) => `policy-opens:${name}`))
    delete objects['NetworkPolicy shop/by-address']
    expect(await saidOfCorrections(moved)).toEqual(names.map((name) => `policy-closes:${name}`))
  })

  test('lose their corrections in a rollback from another machine too', async () => {
    const other = site.fork()
    expect(await other.type('resume --until trial')).toBeNull()
    await rest(other)
    other.runs = []
    expect(await other.type('rollback')).toBeNull()
    expect([corrections(other), admission(other)]).toEqual([[], []])
  })
})

test('a policy that selects by a label that Cilium ignores stops the run before its first change', async () => {
  const label = 'statefulset.kubernetes.io/pod-name'
  const site = siteWith({ podSelector: { matchLabels: { [label]: 'db-0' } }, policyTypes: ['Egress'] })
  for (const pod of site.state.pods) if (pod.namespace === 'shop') pod.labels[label] = 'db-0'
  expect(await site.type('run')).toContain('policy-opens:shop/by-address')
  expect(site.state.cilium.release).toBeNull()
})

test('a forbidden packet that passes in the dry run stops the run before the switch, until that is accepted', async () => {
  const site = siteWith({ podSelector: { matchLabels: { app: 'nightly' } }, policyTypes: ['Ingress'] })
  expect(await site.type('run --until release-tried')).toBeNull()
  const nodes = Object.values(site.state.nodes)
  for (const { files } of nodes) files['/var/lib/cni-migrate/handover/tried'].text += '\nforbidden passed'
  expect(await site.type('resume')).toContain('"policy-not-enforced"')
  expect(nodes.map(({ handover }) => handover.network)).not.toContain('cilium')
  const [run] = site.runs
  run.of = { ...run.of, inventory: { ...run.of.inventory, accept: [...site.inventory.accept, 'policy-not-enforced'] } }
  expect(await site.type('resume --until switch')).toBeNull()
  expect(nodes.map(({ handover }) => handover.network)).toEqual(nodes.map(() => 'cilium'))
})

describe('an edit of a corrected policy during the run', async () => {
  const selector = { podSelector: { matchLabels: { app: 'nightly' } }, policyTypes: ['Egress'] }
  const to = (...blocks: object[]) => ({ ...selector, egress: [{ to: blocks.map((ipBlock) => ({ ipBlock })) }] })
  const key = 'NetworkPolicy shop/by-address'
  const spec = to({ cidr: '0.0.0.0/0', except: ['198.51.100.0/24'] }, { cidr: '198.51.0.0/16' })
  const prepared = siteWith(structuredClone(spec))
  expect(await prepared.type('run --until proved')).toBeNull()
  const networks = ({ state }: Site) => Object.values(state.nodes).map(({ handover }) => handover?.network)

  test.each([
    ['applies it again', 'policy-opens', ({ state }: Site) => Object.assign(state.objects[key], { spec })],
    [
      'prunes its corrections',
      'policy-closes',
      (site: Site) => corrections(site).map((one) => delete site.state.objects[one]),
    ],
  ])('a pipeline that %s stops the switch, and the advice helps', async (_, harm, pipeline) => {
    const site = prepared.fork()
    pipeline(site)
    expect(await site.type('resume')).toMatch(new RegExp(`rollback, and make a new plan.*"${harm}:shop/by-address"`))
    expect(networks(site)).toEqual(['flannel', 'flannel'])
    expect(await site.type('rollback')).toBeNull()
    await rest(site)
    expect(await site.type('run --until trial')).toBeNull()
  })

  test('a policy that is tightened after the last gate of the trial stops the commit', async () => {
    const site = prepared.fork()
    expect(await site.type('resume --until trial-holds')).toBeNull()
    site.state.objects[key].spec = to({ cidr: '203.0.113.0/24' })
    expect(await site.type('resume')).toContain('"policy-opens:shop/by-address-pods-out"')
    for (const one of corrections(site)) delete site.state.objects[one]
    expect(await site.type('resume --until commit')).toBeNull()
  })
})
