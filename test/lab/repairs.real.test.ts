/** The runbooks stuck-pods and kube-router-purge, on a server and an agent. kubectl, iptables and the pods judge them. */
import { afterAll, beforeAll, expect, test } from 'vitest'
import { applyAndWait, web } from '../../bench/in-place/workload.ts'
import { components } from '../../src/lab/components.ts'
import type { Lab } from '../../src/lab/lab.ts'
import { deployment, namespace } from '../../src/lab/scenarios/manifests.ts'
import { attemptsFromPod } from './support/attempts-from-pod.ts'
import { accept } from './support/edit-inventory.ts'
import { takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'
import { mustMigrate } from './support/migrate.ts'
import { everyNodeReady } from './support/nodes-ready.ts'
import { acceptOpenPolicies } from './support/open-policies.ts'
import { expectPlanted, plant } from './support/planted.ts'
import { smallLab } from './support/small-lab.ts'

const name = 'real-repairs'
const polling = { interval: 5_000, timeout: 180_000 }
let lab: Lab

beforeAll(async () => {
  lab = await smallLab({ name, servers: 1, agents: 1, disabled: components })
})
afterAll(() => takeDown(name))

const kubectl = (words: string) => onNode(lab, 's1', `k3s kubectl ${words}`)
const onEach = (script: string) => Promise.all(lab.nodes.map((node) => onNode(lab, node.name, script)))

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

test('kube-router-purge removes the frozen rules that refuse a new pod, and no other rule', async () => {
  const planted = await plant(lab)
  const dropIn = '/etc/rancher/k3s/config.yaml.d'
  await onNode(lab, 's1', `mkdir -p ${dropIn}; echo 'disable-network-policy: true' >${dropIn}/50-off.yaml`)
  await onNode(lab, 's1', 'systemctl restart k3s')
  await onNode(lab, 'a1', 'systemctl restart k3s-agent')
  await everyNodeReady(lab, 's1')
  // The policy admits the pods of this DaemonSet, but the frozen rules know only their former addresses.
  await kubectl('delete pods -l app=door')
  await kubectl('wait --for=condition=Ready pods -l app=door --timeout=120s')
  const address = await kubectl("get pods -l app=web -o 'jsonpath={.items[0].status.podIP}'")
  const connects = async () =>
    (await attemptsFromPod(lab, { node: 'a1', pod: 'door', address, port: 8080, count: 3 })).map((one) => one === 'ok')
  const ipset = '/var/lib/rancher/k3s/data/current/bin/ipset'
  const ofKubeRouter = () =>
    onEach(
      `{ iptables-save; ${ipset} list -n; } | grep -vi planted | grep -Ec 'KUBE-(ROUTER|POD-FW|NWPLCY|SRC|DST)' || :`,
    )
  expect(await connects()).toEqual([false, false, false])
  const frozen = await ofKubeRouter()

  await acceptOpenPolicies(lab)
  console.log(await mustMigrate(lab, 'run', '--yes', '--runbook', 'kube-router-purge'))
  expect(await connects()).toEqual([true, true, true])
  expect(await ofKubeRouter()).toEqual(['0\n', '0\n'])
  await expectPlanted(lab, planted)

  await mustMigrate(lab, 'rollback', '--yes')
  expect(await connects()).toEqual([false, false, false])
  expect(await ofKubeRouter()).toEqual(frozen)
})
