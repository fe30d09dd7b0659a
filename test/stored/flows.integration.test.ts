import { rmSync } from 'node:fs'
import { expect, test } from 'vitest'
import { openRunStore } from '../../src/engine/run-store.ts'
import { openBaselines, readBaseline } from '../../src/evidence/baseline/baselines.ts'
import { newestFlows } from '../../src/evidence/baseline/flows.ts'
import { unpack } from './samples.ts'

test('once a move has removed the recorders, a plan has the flows that the move had', async () => {
  using sample = unpack('0.11.3-318c86aa')
  const inventory = { ...sample.inventory(), stateDir: sample.path('finished') }
  const baselines = openBaselines(inventory.stateDir, sample.cluster)
  rmSync(baselines.folder, { recursive: true, force: true })
  const baseline = await readBaseline(sample.path('baseline.json'), sample.cluster)
  await baselines.save(baseline, 'baseline')
  const store = await openRunStore(inventory.stateDir, sample.cluster)
  const [{ runId, dir }] = await store.runs()
  const { facts } = await (await store.openRun(runId)).plan()
  const silent = (name: string) => ({ name, run: async () => ({ kind: 'exited', code: 0, stdout: '', stderr: '' }) })
  const cluster = { nodes: { names: ['s1'], get: silent }, kube: { list: async () => [] }, clock: { nowMs: Date.now } }
  const newest = () => newestFlows(inventory, cluster, facts.kube)

  expect(facts.flows.untilMs).toBeGreaterThan(baseline.flows.untilMs)
  expect(await newest()).toEqual({ ...facts.flows, goesOnUntilMs: null })
  rmSync(dir, { recursive: true })
  expect(await newest()).toMatchObject({ flows: baseline.flows.flows, leftOut: ['s1 records no flows'] })
})
