import { expect, test } from 'vitest'
import { leftOpenText } from '../../src/report/left-open.ts'
import { keepInventory } from '../support/kept-facts.ts'
import { routedFacts } from '../support/routed-facts.ts'
import { someFacts } from '../support/some-facts.ts'
import { planOf, stateAfter } from './course.ts'

const atOnce = planOf('k3s-flannel-to-cilium')
const live = planOf('k3s-flannel-to-cilium-live', { policies: 'open' })
const routing = planOf('routing-mode-change', { to: 'native' }, routedFacts('tunnel'))
const back = planOf('cilium-to-flannel', {}, routedFacts('tunnel'))
const said = (plan, course) => leftOpenText(plan, stateAfter(plan, course), 200)

test.each([
  [/K3s is stopped/, atOnce, 'stop-agents', 'start-agents'],
  [/NetworkPolicies/, atOnce, 'stop-agents', 'policies-on'],
  [/NetworkPolicies/, live, 'policies-off-flags', 'policies-on'],
  [/If a Cilium agent restarts/, routing, 'routing-values', 'routing-agents-1'],
  [/Pods may fail to start/, back, 'cilium-uninstalled', 'services-served'],
])('a run says %s at every checkpoint of that span, and at no other', (harm, plan, from, to) => {
  const ids = plan.steps.map(({ stepId }) => stepId)
  const told = ids.filter((through) => harm.test(said(plan, { through })))
  expect(told).toEqual(ids.slice(ids.indexOf(from), ids.indexOf(to)))
  expect(told[0]).toBe(from)
})

test('a rollback that ends inside a span says so, with the nodes', () => {
  expect(said(atOnce, { backAt: 'start-servers' })).toBe(
    `Do not leave the cluster in this state:
  K3s is stopped on a1. Pods there are evicted after 5 min
  NetworkPolicies may not be enforced, until the step policies-on is done
Still suspended until the run is finished or rolled back: CronJob shop/report
`,
  )
  expect(said(atOnce, { backAt: 'cni-seed' })).toMatch(/^Still suspended .*\n$/)
})

test('the move in place can be left at every checkpoint, and says where CronJobs then stay suspended', () => {
  const plan = planOf('k3s-flannel-to-cilium-in-place', {}, someFacts(), keepInventory)
  const ids = plan.steps.map(({ stepId }) => stepId)
  const paused = ids.slice(ids.indexOf('cronjobs-paused'), ids.indexOf('cronjobs-resumed'))
  const suspended = 'Still suspended until the run is finished or rolled back: CronJob shop/report\n'
  expect(ids.map((through) => said(plan, { through }))).toEqual(ids.map((id) => (paused.includes(id) ? suspended : '')))
})
