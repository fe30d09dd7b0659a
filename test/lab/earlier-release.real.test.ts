/** Moves in place that 0.27 has brought to the trial, and that this release ends. */
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { addWorkload, fewestPods, fewestPolicies } from '../../bench/in-place/workload.ts'
import { exitCodes } from '../../src/base/errors.ts'
import type { Lab } from '../../src/lab/lab.ts'
import { namespace } from '../../src/lab/scenarios/manifests.ts'
import { buildProgramOf, checkOut } from '../support/earlier-release.ts'
import { type Operator, operatorOf } from './support/default-k3s/operator.ts'
import { editInventory } from './support/edit-inventory.ts'
import { freshLab, takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'
import { expectUnnoticed } from './support/observed.ts'
import { traces } from './support/traces.ts'

const name = 'real-earlier'
let lab: Lab

beforeAll(async () => {
  const twin = { summary: 'no pods', minNodes: 2, workload: () => ({ pods: 0, objects: [namespace('empty')] }) }
  const disabled = ['traefik', 'metrics-server', 'local-storage'] as const
  lab = await freshLab({ name, servers: 1, agents: 1, disabled, twin, say: console.log })
  await addWorkload(lab, fewestPods, fewestPolicies)
})
afterAll(() => takeDown(name))

/** Resolves with the same person, who has updated `migrate`. */
async function inEarlierTrial(): Promise<Operator> {
  const clone = await checkOut('e2917ced')
  await buildProgramOf(clone)
  // An earlier release can't read the journals that this one has written to.
  rmSync(join(lab.stateDir, 'home-cluster'), { recursive: true, force: true })
  const earlier = await operatorOf(lab, join(clone, 'src/cli/main.js'))
  await earlier.init({ podCidr: 'keep', values: { clustermesh: { policyDefaultLocalCluster: false } } })
  // It knows no such key.
  editInventory(earlier, (inventory) => inventory.delete('accept'))
  await earlier.ends(exitCodes.stopped, ['run', '--until', 'trial', '--yes'])
  return await operatorOf(lab)
}

const onEach = (script: string) => Promise.all(lab.nodes.map((node) => onNode(lab, node.name, script)))
const flannelLinks = () => onEach('ip -o link | grep -c flannel.1 || :')

async function rollBack(operator: Operator): Promise<void> {
  await expectUnnoticed(lab, 'the rollback', () => operator.must('rollback', '--yes'))
  expect(await flannelLinks()).toEqual(['1\n', '1\n'])
  for (const node of lab.nodes) expect(await traces(lab, node.name), node.name).toBe('')
}

test('its trial is rolled back', async () => {
  await rollBack(await inEarlierTrial())
})

test('its trial is resumed to the end, and then rolled back', async () => {
  const operator = await inEarlierTrial()
  await expectUnnoticed(lab, 'the commit', () => operator.must('resume', '--yes'))
  expect(await flannelLinks()).toEqual(['0\n', '0\n'])
  expect(await operator.must('plan')).toMatch(/Nothing to do/)
  await rollBack(operator)
})
