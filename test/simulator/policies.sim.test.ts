/** Policies that name pods, nodes and the API by their addresses, in a move with the default settings. */
import { describe, expect, test } from 'vitest'
import { reconcile } from './cluster/evolve.ts'
import { deployed, rest, setChart } from './owner/deeds.ts'
import type { Site } from './owner/site.ts'
import { egressTo, modeOf, policiesOf, siteOnNewCilium, siteWith, verified, write } from './with-policies.ts'

const own = ['NetworkPolicy shop/by-address']
const networks = ({ state }: Site) => Object.values(state.nodes).map(({ handover }) => handover?.network)

describe('egress to 0.0.0.0/0', async () => {
  const prepared = siteOnNewCilium(egressTo('nightly', { cidr: '0.0.0.0/0' }))
  expect(await prepared.type('run --until canary-healthy')).toBeNull()
  const atFirst = modeOf(prepared)
  expect(await prepared.type('resume --until proved')).toBeNull()
  const moved = prepared.fork()
  expect(await moved.type('resume')).toBeNull()
  await rest(moved)

  test('keeps its meaning by one value, from the first agent to the end, and the run adds no policy', () => {
    expect([atFirst, modeOf(moved), policiesOf(moved)]).toEqual(['pods nodes', 'pods nodes', own])
  })

  test('keeps that value if another machine finishes the move', async () => {
    const other = prepared.fork()
    expect(await other.type('resume --until trial')).toBeNull()
    await rest(other)
    other.runs = []
    expect([await other.type('resume'), modeOf(other)]).toEqual([null, 'pods nodes'])
  })

  test('verify notices that an upgrade has lost the value, and after-update restores it', async () => {
    const site = moved.fork()
    expect(await verified(site, 'values-kept')).toEqual([])
    const { version, values } = deployed(site.state)
    setChart(site, { version, values: { ...values, policyCIDRMatchMode: undefined } })
    reconcile(site.state)
    await rest(site)
    expect(await verified(site, 'values-kept')).toContainEqual(
      expect.objectContaining({
        accept: ['policy-closes:shop/by-address'],
        fix: expect.stringContaining('after-update'),
      }),
    )
    site.inventory = { ...site.inventory, accept: [...site.inventory.accept, 'policy-opens:shop/by-address'] }
    expect([await site.type('run --runbook after-update'), modeOf(site)]).toEqual([null, 'pods nodes'])
  })

  test('an edit that Cilium reads differently stops the switch, until it is taken back', async () => {
    const site = prepared.fork()
    write(site, 'by-address', egressTo('nightly', { cidr: '0.0.0.0/0', except: ['10.42.0.0/16'] }))
    expect(await site.type('resume')).toContain('"policy-closes:shop/by-address"')
    expect(networks(site)).toEqual(['flannel', 'flannel'])
    write(site, 'by-address', egressTo('nightly', { cidr: '0.0.0.0/0' }))
    expect(await site.type('resume --until switch')).toBeNull()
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
