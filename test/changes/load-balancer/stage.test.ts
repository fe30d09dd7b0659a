import { expect, test } from 'vitest'
import { effectiveFlags } from '../../../src/cluster/k3s/effective-flags.ts'
import { editDropIn } from '../../../src/cluster/k3s/flag-edits.ts'
import { plan } from '../../../src/engine/planner.ts'
import { withPodCidr } from '../../../src/inventory/move.ts'
import { runbookOf } from '../../../src/run/chosen-runbook.ts'
import { balanced } from '../../support/metallb-objects.ts'
import { someInventory } from '../../support/some-facts.ts'
import { factsWith, usual } from './cluster.ts'

function planned(facts, more = {}, l2announcements = { enabled: true }) {
  const values = { kubeProxyReplacement: true, l2announcements }
  const wanted = { file: 'values.yaml', values, lines: {}, release: {} }
  const cilium = { ...someInventory.cilium, version: '1.19.10', ...withPodCidr('keep'), wanted, ...more }
  const { steps } = plan(runbookOf('your-cilium', { ...someInventory, cilium }), {}, facts, {})
  return steps.filter(({ phaseId }) => phaseId === 'addresses')
}
const changing = (steps) => steps.filter(({ tasks }) => tasks.length > 0).map(({ stepId }) => stepId)
const notesOf = (steps, id) => steps.find(({ stepId }) => stepId === id).tasks[0].rendering.notes

test('Cilium announces before MetalLB stops, and gets its pools after that', async () => {
  const facts = await factsWith(...usual, balanced('shop/web', '192.168.77.245'))
  const steps = planned(facts)
  expect(changing(steps)).toEqual(['addresses-announced', 'metallb-off', 'address-pools'])
  expect(notesOf(steps, 'address-pools')).toEqual(['shop/web keeps 192.168.77.245'])
  expect(planned(facts, {}, { enabled: false })).toEqual([])
})

test("with a pool, Cilium announces only when no Service has a node's address any more", async () => {
  const finalizers = ['service.kubernetes.io/load-balancer-cleanup']
  const facts = await factsWith(balanced('shop/web', '192.168.77.11', { finalizers }))
  expect(changing(planned(facts))).toEqual([])
  const steps = planned(facts, { loadBalancerPool: '192.168.77.240/29' })
  expect(changing(steps).slice(-4)).toEqual([
    'servicelb-off-servers',
    'addresses-marked',
    'address-pools',
    'addresses-announced',
  ])
  expect(notesOf(steps, 'addresses-marked')).toContain("shop/web: remove ServiceLB's finalizer")
  expect(notesOf(steps, 'address-pools')).toEqual(['shop/web: 192.168.77.11 → 192.168.77.240'])
})

test('the plan announces that the addresses stop with the first restart of K3s, and only if ServiceLB runs', async () => {
  const facts = await factsWith(balanced('shop/web', '192.168.77.11'))
  const announcing = () =>
    planned(facts, { loadBalancerPool: '192.168.77.240/29' })
      .filter(({ outage }) => outage?.what.startsWith('LoadBalancer Services'))
      .map(({ stepId }) => stepId)
  expect(announcing()).toEqual(['servicelb-off-servers', 'address-pools'])
  for (const { k3s } of Object.values(facts.nodes)) k3s.flags['disable+'] = { value: 'servicelb', from: '/0' }
  expect(announcing()).toEqual([])
})

test('the drop-in adds ServiceLB to what is disabled, once', () => {
  const edits = [{ key: 'disable+', value: 'servicelb' }]
  const text = editDropIn('disable-kube-proxy: true\n', edits)
  expect([text, editDropIn(text, edits)]).toEqual(Array(2).fill('disable-kube-proxy: true\ndisable+: servicelb\n'))
  const flagWith = (...texts) =>
    effectiveFlags({
      role: 'server',
      args: [],
      env: [],
      files: texts.map((one, at) => ({ path: `/${at}`, text: one })),
    }).flags['disable+']
  expect(flagWith('disable: [traefik]')).toBeUndefined()
  expect(flagWith('disable: [traefik]', text)).toEqual({ value: 'servicelb', from: '/1' })
  expect(flagWith('disable: traefik,servicelb')?.value).toBe('servicelb')
})
