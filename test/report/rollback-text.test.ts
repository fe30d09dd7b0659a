import { describe, expect, test } from 'vitest'
import type { Plan } from '../../src/engine/model.ts'
import { rollbackSteps } from '../../src/engine/rollback.ts'
import { rollbackText } from '../../src/report/rollback-text.ts'
import { keepInventory } from '../support/kept-facts.ts'
import { routedFacts } from '../support/routed-facts.ts'
import { someFacts } from '../support/some-facts.ts'
import { type Course, planOf, stateAfter } from './course.ts'

function preview(plan: Plan, { to, ...course }: Course & { to?: string } = {}): string {
  const state = stateAfter(plan, course)
  const steps = rollbackSteps(plan, state, to ?? null)
  return rollbackText({ runId: 'r', plan, state, steps, to: to ?? null }, { colour: false, width: 80 })
}

/** What stands between the title and the steps, each statement on one line. */
const effects = (plan: Plan, course?: Course): string[] =>
  (preview(plan, course).split('\n\n')[0] ?? '')
    .replace(/\n {3,}/g, ' ')
    .split('\n')
    .slice(1)
    .map((line) => line.trim())

const api = expect.stringMatching(/^interrupted {2}1 min 30 s: the Kubernetes API/)
const pods = 'interrupted  20 s: each pod, while it restarts on flannel'
const open = (span: string) =>
  expect.stringContaining(`unprotected  NetworkPolicies are not enforced: every pod can reach every other, ${span}`)

describe('all at once', () => {
  const plan = planOf('k3s-flannel-to-cilium')

  test('from the end: the API, every pod and the policies, above the steps and within 80 columns', () => {
    expect(effects(plan)).toEqual([api, pods, open('from policies-on to policies-way-back, about 4 min')])
    expect(preview(plan)).toMatch(/\n\nIt undoes these steps, in this order:\n(.*\n)+ {2}stop-agents on a1: start K3s/)
    expect(
      preview(plan)
        .split('\n')
        .filter((line) => line.length > 80),
    ).toEqual([])
  })

  test.each([
    [{ through: 'cni-seed' }, []],
    [{ through: 'stop-agents' }, []],
    [{ through: 'flags' }, [api]],
    [{ through: 'nodes-heard' }, [api, expect.stringContaining('each pod that has started on Cilium')]],
    [{ through: 'pods' }, [api, pods, open('from now to policies-way-back')]],
    [{ to: 'policies-on' }, []],
    [{ to: 'pods' }, [open('from policies-on on, until you resume')]],
    [{ to: 'flags' }, [expect.stringContaining('K3s stays stopped on a1, s1, s2, s3'), open('from policies-on on')]],
    [{ backAt: 'nodes-heard' }, [api, pods, open('from now to policies-way-back')]],
    [{ backAt: 'cni-seed' }, []],
  ])('%j', (course, expected) => {
    expect(effects(plan, course)).toEqual(expected)
  })

  test('with nothing to undo', () => {
    expect(preview(plan, { through: plan.steps[0]?.stepId ?? '' })).toBe(
      'Rollback of run r: there is nothing to undo.\n',
    )
  })

  test('--order flannel-first takes Cilium away before the pods move', () => {
    const seed = planOf('k3s-flannel-to-cilium', { order: 'flannel-first' })
    const cutOff = expect.stringContaining('3 min: every connection of pods')
    expect(effects(seed)).toEqual([api, cutOff, open('from policies-on to pods-way-back')])
    expect(effects(seed, { to: 'nodes-heard' })[0]).toContain('no pod can start, until you resume')
  })
})

describe('node by node', () => {
  const live = (policies: string) => planOf('k3s-flannel-to-cilium-live', { policies })
  const restarts = 'interrupted  20 s: some new connections to the API, while the server behind them restarts'
  // A whole rollback restarts K3s twice. Only the first time are the pods still on Cilium.
  const restartsOnCilium = `${restarts}. For a minute after each restart of K3s, Cilium may drop the packets of new pods`

  test('only the pods of nodes that have moved restart', () => {
    expect(effects(live('open'), { through: 'moved-1' })).toEqual([
      restarts,
      'interrupted  20 s: each pod (a1), while it restarts on flannel',
      open('from now to policies-off-agents-back'),
    ])
  })

  test('closed policies cut the two networks apart again, and protect pods until they leave Cilium', () => {
    expect(effects(live('closed'))).toEqual([
      restartsOnCilium,
      restarts,
      expect.stringContaining('each pod (a1, s1, s2, s3)'),
      expect.stringContaining('between pods on flannel and pods on Cilium'),
      expect.stringMatching(/^unprotected .* return to it, from pods-way-back-4 to policies-off-agents-back, about/),
    ])
    expect(effects(live('closed'), { to: 'uncordon-4' })).toEqual([restartsOnCilium])
  })
})

test("a change of Cilium's values interrupts on the way back only if agents have restarted", () => {
  const routing = planOf('routing-mode-change', { to: 'native' }, routedFacts('tunnel'))
  expect(effects(routing)).toEqual(['interrupted  1 min: pods on different nodes'])
  expect(effects(routing, { through: 'routing-values' })).toEqual([])
  expect(effects(planOf('kube-proxy-replacement', {}, routedFacts('tunnel'))).join()).toMatch(
    /connections to the API.*from outside the cluster/,
  )
})

test('a rollback that will be refused announces no outage', () => {
  const plan = planOf('cilium-to-flannel', {}, routedFacts('tunnel'))
  expect(preview(plan)).toContain('impossible')
  expect(effects(plan)).toEqual([])
})

describe('in place', () => {
  const plan = planOf('k3s-flannel-to-cilium-in-place', {}, someFacts(), keepInventory)

  test('from the trial, no pod restarts, the API stays and policies hold', () => {
    for (const to of [{}, { to: 'proved' }])
      expect(effects(plan, { through: 'trial', ...to }).filter((line) => !/packets between nodes/.test(line))).toEqual(
        [],
      )
  })

  test('from the end, only what a restart of K3s interrupts', () => {
    expect(effects(plan).filter((line) => !/packets between nodes/.test(line))).toEqual([
      expect.stringMatching(/^interrupted {2}20 s: some new connections to the API/),
    ])
  })
})

test('a stage interrupts on the way back only if its agents have restarted', () => {
  const values = { kubeProxyReplacement: true, bpf: { masquerade: true }, socketLB: { hostNamespaceOnly: true } }
  const wanted = { file: 'values.yaml', values, lines: {}, release: {} }
  const inventory = { ...keepInventory, cilium: { ...keepInventory.cilium, wanted } }
  const plan = planOf('your-cilium', {}, someFacts(), inventory)
  expect(effects(plan, { through: 'services-operator', to: 'move' })).toEqual([])
  const restarted = { through: 'services-agents-1', to: 'move' }
  const open = expect.stringMatching(/^interrupted {2}1 s: open connections from outside/)
  expect(effects(plan, restarted)).toEqual([open])
  // A host firewall is in the programs on the nodes' devices, so they stay until the agents replace them.
  const walled = { ...inventory, cilium: { ...inventory.cilium, values: { hostFirewall: { enabled: true } } } }
  expect(effects(planOf('your-cilium', {}, someFacts(), walled), restarted)).toEqual([
    open,
    expect.stringMatching(/^interrupted {2}10 s: LoadBalancer addresses on each node in turn/),
  ])
  expect(effects(plan, { to: 'masquerading' })).toEqual([
    expect.stringMatching(/^interrupted {2}2 s: open connections from outside the cluster to host ports[^;]*$/),
    expect.stringMatching(/open connections of pods to nodes[^;]*$/),
  ])
})

test('taking Maglev back interrupts host ports, also where it shared a restart', () => {
  const values = { kubeProxyReplacement: true, bpf: { masquerade: true }, loadBalancer: { algorithm: 'maglev' } }
  const wanted = { file: 'values.yaml', values, lines: {}, release: {} }
  const inventory = { ...keepInventory, cilium: { ...keepInventory.cilium, wanted } }
  const plan = planOf('your-cilium', {}, someFacts(), inventory)
  const hostPorts = expect.stringMatching(/^interrupted {2}11 s: host ports and ServiceLB's/)
  expect(effects(plan, { to: 'services' })).toContainEqual(hostPorts)
  expect(effects(plan, { to: 'maglev' })).not.toContainEqual(hostPorts)
})
