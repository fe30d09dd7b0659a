import { expect, test } from 'vitest'
import { policySpecSchema } from '../../../src/access/kube/policy-spec.ts'
import { plan as makePlan } from '../../../src/engine/planner.ts'
import { planNodes } from '../../../src/lab/layout.ts'
import { kernelsNotTried, kernelsOfCopy } from '../../../src/lab/rehearsal/kernels.ts'
import { rehearsalText, rehearsedLine } from '../../../src/lab/rehearsal/page.ts'
import { changedSince, outlineOf, type Rehearsal, sortFindings } from '../../../src/lab/rehearsal/rehearsal.ts'
import { checkOf } from '../../../src/model/steps/finding.ts'
import { runbookOf } from '../../../src/run/chosen-runbook.ts'
import { someFacts, someInventory } from '../../support/some-facts.ts'

const outline = (facts = someFacts()) => {
  const made = { id: 'p', createdAt: '', toolVersion: '1', cluster: 'lab', inventoryDigest: 'i' }
  return outlineOf(makePlan(runbookOf('k3s-flannel-to-cilium', someInventory), {}, facts, made), facts)
}

test('names what has changed since a rehearsal', () => {
  const changed = someFacts()
  changed.kube.policies = [{ namespace: 'shop', name: 'new', spec: policySpecSchema.parse({}) }]
  expect(changedSince(outline(), outline())).toEqual([])
  expect(changedSince(outline(), outline(changed))).toEqual(['one NetworkPolicy'])
})

test('what never worked on the copy is listed as not tested, and not as different', () => {
  const [ports, dns] = [checkOf('host-ports', 'host ports answer'), checkOf('dns', 'DNS answers')]
  const found = [ports.fine('1 works'), ports.warns('2 are lost'), ports.unsure('3 never worked'), dns.warns('denied')]
  expect(sortFindings(found)).toEqual({
    differences: [{ level: 'warns', title: 'host ports answer', target: '', detail: '2 are lost' }],
    notProved: ['host ports answer: 3 never worked', 'DNS answers: denied'],
  })
})

const rehearsal = (problem: string | null): Rehearsal => ({
  kind: 'rehearsal',
  format: 1,
  cluster: 'lab',
  startedAt: '2026-12-18T17:00:00.000Z',
  tookMs: 600_000,
  k3s: 'v1.34.4+k3s1',
  kernels: [
    { node: 'a1', kernel: '6.1.0-50-amd64', machine: 'emulated machine', original: 'pi', originalKernel: '6.1.21-v8+' },
  ],
  outline: outline(),
  stages: [
    { name: 'copy the cluster', tookMs: 60_000, problem: null },
    { name: 'resume', tookMs: 120_000, problem },
  ],
  interruptions: [{ stepId: 'pods', what: "each node's pods", expectedMs: 10_000, longestMs: 5_400, pairs: 12 }],
  policies: [
    {
      policy: 'shop/office',
      effect: 'closes',
      why: 'its ipBlock ranges do not match pods',
      connections: ['a -> b:80'],
    },
  ],
  findings: [{ level: 'warns', title: 'policies', target: 's1', detail: 'web accepts more' }],
  notProved: ['containers are placeholders'],
})

test('the page begins with the result and ends with what is not tested', () => {
  const passed = rehearsalText(rehearsal(null), 100)
  expect(passed[0]).toContain('killed and resumed the run, cut the power, and rolled back')
  expect(passed.join('\n')).toMatch(/pods +each node's pods +10 s +5\.4 s +12/)
  expect(passed).toContain('  shop/office closes a -> b:80: its ipBlock ranges do not match pods')
  expect(passed.join('\n')).toMatch(/pi +6\.1\.21-v8\+ +a1 +6\.1\.0-50-amd64 +emulated machine/)
  expect(passed.at(-1)).toBe('  containers are placeholders')
  const failed = rehearsalText(rehearsal('flannel is still there\nnext line'), 100)
  expect(failed[0]).toBe('The rehearsal failed: resume.')
  expect(failed).toContain('  next line')
})

test('a series of Linux that no node of the copy had is not tested', () => {
  const vm = { kernel: '6.1.0-50-amd64', isEmulated: false }
  const nodes = planNodes(1, 1).map((node) => ({ ...node, pid: null, ...(node.name === 'a1' ? { vm } : {}) }))
  const originals = new Map(nodes.map(({ name }) => [name, { name: `my-${name}`, host: { kernel: '6.1.21' } }]))
  const copy = kernelsOfCopy(nodes, originals, '6.12.3')
  expect(copy.map(({ original, kernel, machine }) => [original, kernel, machine])).toEqual([
    ['my-s1', '6.12.3', 'container'],
    ['my-a1', '6.1.0-50-amd64', 'virtual machine'],
  ])
  expect(kernelsNotTried(['6.1.21', '6.12.40-generic'], copy)).toEqual([])
  expect(kernelsNotTried(['6.1.21', '5.15.0-1', '5.15.0-2'], copy).join()).toMatch(/runs Linux 5\.15, and no node/)
})

test('a plan says how it was rehearsed', () => {
  expect(rehearsedLine(null, [])).toContain('migrate rehearse')
  expect(rehearsedLine(rehearsal(null), ['the nodes'])).toBe(
    'Rehearsed on a copy at 2026-12-18 17:00 UTC: passed. Changed since: the nodes',
  )
  expect(rehearsedLine(rehearsal('no'), [])).toContain(': failed')
})
