/** What acts only on rollback is no numbered step, also in what earlier releases stored. */
import { describe, expect, test } from 'vitest'
import { plan as makePlan } from '../../src/engine/planner.ts'
import { planMarkdown } from '../../src/report/plan-markdown.ts'
import { listedSteps, rollbackOnlySteps, summarise } from '../../src/report/plan-summary.ts'
import { planText } from '../../src/report/plan-text.ts'
import { plainRenderer } from '../../src/report/renderer.ts'
import { runbookOf } from '../../src/run/chosen-runbook.ts'
import { releases, unpack } from '../stored/samples.ts'
import { someFacts, someInventory } from '../support/some-facts.ts'

const meta = { id: 'p', createdAt: '2026-11-21T10:00:00Z', toolVersion: '0', cluster: 'lab', inventoryDigest: 'd' }
const plan = makePlan(runbookOf('k3s-flannel-to-cilium', someInventory), {}, someFacts(), meta)
const ids = ['mixed', 'cluster', 'reconnect', 'pods', 'policies', 'cilium', 'services', 'traffic'].map(
  (what) => `${what}-way-back`,
)

test('they are not counted', () => {
  expect(rollbackOnlySteps(plan).map(({ stepId }) => stepId)).toEqual(ids)
  const without = { ...plan, steps: plan.steps.filter(({ stepId }) => !ids.includes(stepId)) }
  expect(summarise(plan)).toEqual(summarise(without))
})

test.each([
  ['text', planText(plan, { colour: false, width: 80, verbose: true })],
  ['Markdown', planMarkdown(plan)],
])('the plan as %s has them in a list of their own, in the order of a rollback', (_, text) => {
  const [steps, rollback] = text.split('Only on rollback')
  expect(steps).not.toMatch(/way-back|On rollback/)
  expect(rollback.match(/\w+-way-back/g)).toEqual(ids)
})

test('Markdown says after which step each comes', () => {
  const number = listedSteps(plan).findIndex(({ stepId }) => stepId === 'stop-agents') + 1
  expect(planMarkdown(plan)).toContain(`| ${number} | cluster-way-back |`)
})

describe('a run', () => {
  const step = rollbackOnlySteps(plan)[0]
  const task = { stepId: step.stepId, target: 's1', summary: 'nothing', how: 'open', timeoutMs: 1000, durationMs: 1 }
  function shown(...events) {
    const lines = []
    const renderer = plainRenderer(
      (line) => lines.push(line),
      () => 0,
    )
    for (const event of [{ kind: 'run-started', runId: 'r', plan }, { kind: 'step-started', step }, ...events])
      renderer.handle(event)
    return lines.slice(1).join('')
  }

  test('passes them in silence', () => {
    expect(shown({ kind: 'task-started', ...task }, { kind: 'task-done', ...task })).toBe('')
  })

  test('shows one that fails, and one that a rollback runs', () => {
    expect(shown({ kind: 'task-failed', ...task, error: 'gone' })).toMatch(/mixed-way-back.*\n.*FAILED: gone/)
    expect(shown({ kind: 'undo-started', ...task })).toContain('rolling back mixed-way-back')
  })
})

test.each(releases)('status offers none as a checkpoint of a run of %s', async (release) => {
  using sample = unpack(release)
  const status = ['status', '--state-dir', sample.path(sample.unfinished)]
  expect((await sample.migrate(...status, '--json')).stdout).toContain('way-back')
  const { stdout } = await sample.migrate(...status, '--verbose')
  expect(stdout).toMatch(/backup, (etcd-snapshot|sqlite-backup), measure/)
  expect(stdout).not.toContain('way-back')
})
