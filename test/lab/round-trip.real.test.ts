/** From `diagnose` to Cilium and back to flannel, with default settings and no harm accepted. The tests build on each other. */
import { afterAll, beforeAll, expect, test } from 'vitest'
import { staysOpen } from '../../bench/in-place/judge.ts'
import { multicastGroup } from '../../bench/in-place/paths.ts'
import { addWorkload, fewestPods, fewestPolicies, ports, space } from '../../bench/in-place/workload.ts'
import { exitCodes } from '../../src/base/errors.ts'
import type { Lab } from '../../src/lab/lab.ts'
import { namespace } from '../../src/lab/scenarios/manifests.ts'
import { type Operator, operatorOf } from './support/default-k3s/operator.ts'
import { editInventory } from './support/edit-inventory.ts'
import { freshLab, takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'
import { observed } from './support/observed.ts'
import { traces } from './support/traces.ts'

const name = 'real-round-trip'
let lab: Lab
let operator: Operator

beforeAll(async () => {
  const twin = { summary: 'no pods', minNodes: 2, workload: () => ({ pods: 0, objects: [namespace('empty')] }) }
  const disabled = ['traefik', 'metrics-server', 'local-storage'] as const
  lab = await freshLab({ name, servers: 1, agents: 1, disabled, twin, say: console.log })
  await addWorkload(lab, fewestPods, fewestPolicies)
  operator = await operatorOf(lab)
  await operator.init({ podCidr: 'keep' })
  editInventory(operator, (inventory) => {
    inventory.delete('accept')
    // The probe sends multicast, which Cilium does not carry.
    inventory.setIn(['flows', 'accept'], [`* -> ${multicastGroup}:${ports.group}/udp`])
  })
})
afterAll(() => takeDown(name))

const flannelLinks = () =>
  Promise.all(lab.nodes.map((node) => onNode(lab, node.name, 'ip -o link | grep -c flannel.1 || :')))

/** Types a command while the probe tries allowed and forbidden connections, and pods with policies come and go. */
async function typed(line: string, code: number = exitCodes.done): Promise<string> {
  let said = ''
  const type = async () => {
    said = await operator.ends(code, line.split(' '))
  }
  await observed(lab, line, type, staysOpen)
  console.log(said.slice(-1_500))
  return said
}

test('diagnose counts what kube-router refuses', async () => {
  expect(await typed('diagnose --duration 10s')).toMatch(/ [1-9]\d* packets refused/)
})

test('the run reaches the trial', async () => {
  await typed('run --until trial --yes', exitCodes.stopped)
})

test('a pod with a policy that was recreated in the trial works after the switch back', async () => {
  const kubectl = `k3s kubectl -n ${space}`
  await onNode(lab, 's1', `${kubectl} delete pod -l app=far --grace-period=1 && ${kubectl} rollout status deploy/far`)
  const said = await typed('rollback --to before-switch --yes')
  expect(said.match(/^[sa]1 +flannel +running +yes +nothing$/gm)).toHaveLength(2)
  expect(said).not.toContain('has opened these pods')
})

test('the move is finished', async () => {
  await typed('resume --yes')
  expect(await flannelLinks()).toEqual(['0\n', '0\n'])
})

test('the rollback returns to flannel, and leaves nothing', async () => {
  expect(await typed('rollback --to flannel --yes')).not.toContain('has opened these pods')
  expect(await flannelLinks()).toEqual(['1\n', '1\n'])
  for (const node of lab.nodes) expect(await traces(lab, node.name), node.name).toBe('')
})
