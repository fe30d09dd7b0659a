/** The runbook stuck-pods, on a server and an agent. kubectl judges it. */
import { afterAll, beforeAll, expect, test } from 'vitest'
import { applyAndWait, web } from '../../bench/in-place/workload.ts'
import { components } from '../../src/lab/components.ts'
import type { Lab } from '../../src/lab/lab.ts'
import { deployment, namespace } from '../../src/lab/scenarios/manifests.ts'
import { accept } from './support/edit-inventory.ts'
import { takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'
import { mustMigrate } from './support/migrate.ts'
import { smallLab } from './support/small-lab.ts'

const name = 'real-repairs'
const polling = { interval: 5_000, timeout: 180_000 }
let lab: Lab

beforeAll(async () => {
  lab = await smallLab({ name, servers: 1, agents: 1, disabled: components })
})
afterAll(() => takeDown(name))

const kubectl = (words: string) => onNode(lab, 's1', `k3s kubectl ${words}`)

test('stuck-pods frees a pod and two namespaces whose finalizers have no controller', async () => {
  const runbook = ['--runbook', 'stuck-pods']
  const held = `--type merge -p '{"metadata":{"finalizers":["example.com/gone"]}}'`
  await applyAndWait(lab, [
    ...['living', 'with-object'].map((one) => namespace(one)),
    { ...namespace('held-itself'), spec: { finalizers: ['example.com/gone'] } },
    deployment({ namespace: 'living', name: 'app' }, web()),
  ])
  const pod = (await kubectl('-n living get pods -o name')).trim()
  await kubectl(`-n living patch ${pod} ${held}`)
  await kubectl('-n with-object create configmap held')
  await kubectl(`-n with-object patch configmap held ${held}`)
  await kubectl(`-n living delete --wait=false ${pod} namespace/with-object namespace/held-itself`)
  const left = () =>
    kubectl(`-n living get --ignore-not-found -o name ${pod} namespace/with-object namespace/held-itself`)

  accept(lab, 'finalizer-removed:example.com/gone')
  // An object counts as stuck after a minute.
  await expect.poll(() => mustMigrate(lab, 'plan', '--diff', ...runbook), polling).toMatch(/held-itself/)
  expect((await left()).trim().split('\n')).toHaveLength(3)
  console.log(await mustMigrate(lab, 'run', '--yes', ...runbook))
  expect(await left()).toBe('')
  expect(await kubectl('-n living get pods --no-headers')).toMatch(/^app-\S+ +1\/1 +Running +0 [^\n]*\n$/)
})
