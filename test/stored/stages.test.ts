import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { brotliDecompressSync } from 'node:zlib'
import { expect, test } from 'vitest'
import type { Plan } from '../../src/engine/model.ts'
import { plan as makePlan } from '../../src/engine/planner.ts'
import { loadInventory } from '../../src/inventory/load.ts'
import { stagesOf } from '../../src/moves/stages/stages.ts'
import { runbookOfPlan, runbookOfRun } from '../../src/run/chosen-runbook.ts'

const stored = (name: string) => fileURLToPath(new URL(`../fixtures/stored/stages/${name}`, import.meta.url))
const inventory = loadInventory(stored('inventory.yaml'), { checkFiles: false })
const { plan, facts } = JSON.parse(brotliDecompressSync(readFileSync(stored('plan.json.br'))).toString())

const ofStages = ({ steps }: Plan) =>
  steps
    .filter(({ phaseId, phaseTitle }) => phaseTitle.startsWith('Stage ') && phaseId !== 'move')
    .map(({ stepId, tasks }) => [stepId, /-(values|strategy)$/.test(stepId) && Object(tasks[0]?.fingerprint).after])

test("a run of 0.8.0 keeps its stages, each step and each stage's values", () => {
  const again = makePlan(runbookOfRun(plan, inventory, undefined), {}, facts, plan)
  const known = new Set(plan.steps.map(({ stepId }) => stepId))
  expect(ofStages(again).filter(([id]) => known.has(id))).toEqual(ofStages(plan))
  expect(stagesOf({ inventory, facts, begun: plan }).slice(-4)).toMatchObject([
    { id: 'dsr-ready' },
    { id: 'dsr' },
    { id: 'hubble' },
    { id: 'unproved', values: { bandwidthManager: { enabled: true }, loadBalancer: { algorithm: 'maglev' } } },
  ])
})

test('a plan file that has not begun chooses no stage', () => {
  const { steps } = makePlan(runbookOfPlan(plan, inventory, undefined), {}, facts, plan)
  const ids = steps.map(({ stepId }) => stepId)
  expect(ids).toEqual(expect.arrayContaining(['maglev', 'hubble', 'bandwidth-values', 'envoy-pods']))
  expect(ids).not.toContain('unproved')
})
