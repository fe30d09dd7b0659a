/** Stages on a cluster that lives: a value is bad, a node joins, and another reboots. The tests go in order. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { keepJoinerOut } from '../../bench/gate/strikes.ts'
import { applyAndWait } from '../../bench/in-place/workload.ts'
import { exitCodes } from '../../src/base/errors.ts'
import { yamlText } from '../../src/base/yaml-text.ts'
import { find, type Lab, list, power } from '../../src/lab/lab.ts'
import { cronJob, deployment, namespace, server } from '../../src/lab/scenarios/manifests.ts'
import { cutOffSeconds } from './support/cut-off.ts'
import { type Operator, operatorOf } from './support/default-k3s/operator.ts'
import { editInventory } from './support/edit-inventory.ts'
import { freshLab, takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'
import { busybox as image } from './support/own-images.ts'

// REAL_LAB names a lab that stays afterwards.
const { REAL_LAB } = process.env
const name = REAL_LAB ?? 'real-stage-goal'
const patiently = { interval: 2_000 }
const plain = { envoy: { enabled: false }, hubble: { enabled: false } }

let lab: Lab
let operator: Operator

const kubectl = (line: string) => onNode(lab, 's1', `k3s kubectl ${line}`)
const unwrapped = (text: string) => text.replaceAll(/\s+/g, ' ')
const until = (command: string, step: string) => operator.ends(exitCodes.stopped, [command, '--until', step, '--yes'])
const write = (values: object) =>
  writeFileSync(join(operator.home, 'cilium-values.yaml'), yamlText({ ...plain, ...values }))

beforeAll(async () => {
  const twin = { summary: 'empty', minNodes: 3, workload: () => ({ pods: 0, objects: [namespace('shop')] }) }
  const disabled = ['traefik', 'metrics-server', 'local-storage']
  const isThere = REAL_LAB !== undefined && list().some((one) => one.name === name && one.complete)
  lab = isThere ? find(name) : await freshLab({ name, servers: 1, agents: 2, disabled, twin })
  operator = await operatorOf(lab)
  if (isThere) return
  await keepJoinerOut(lab)
  await power(name, 'a2', 'off')
  const httpd = (app: string, node: string) =>
    deployment({ namespace: 'shop', name: app }, [server(app, { image, command: ['httpd', '-f', '-p', '8080'] })], {
      nodes: [node],
    })
  const report = cronJob({ namespace: 'shop', name: 'report', schedule: '0 3 1 1 *' }, { image, command: ['true'] })
  await applyAndWait(lab, [httpd('web', 's1'), httpd('far', 'a1'), report])
  await operator.init({ podCidr: 'keep', valuesFile: './cilium-values.yaml', values: { l7Proxy: false } })
  editInventory(operator, (inventory) => inventory.set('canary', 'a1'))
})
afterAll(() => (REAL_LAB === undefined ? takeDown(name) : undefined))

/** By node: the name of its ready agent's pod, and that pod's label `team`. */
async function agents(): Promise<Record<string, { pod: string; team?: string }>> {
  const { items } = JSON.parse(await kubectl('-n kube-system get pods -l k8s-app=cilium -o json'))
  const ready = items.filter(({ status }) => status.containerStatuses?.[0].ready)
  return Object.fromEntries(
    ready.map(({ metadata, spec }) => [spec.nodeName, { pod: metadata.name, team: metadata.labels.team }]),
  )
}

/** What the agent itself has saved of its settings, in seconds. migrate reads another file. */
async function timeoutOn(node: string): Promise<number> {
  const settings = JSON.parse(await onNode(lab, node, 'cat /run/cilium/state/agent-runtime-config.json'))
  return settings.CTMapEntriesTimeoutAny / 1e9
}

async function expectEverywhere(team: string | undefined, timeoutS: number): Promise<void> {
  const pods = await agents()
  const found = await Promise.all(['s1', 'a1', 'a2'].map(async (node) => [pods[node].team, await timeoutOn(node)]))
  expect(found).toEqual(Array(3).fill([team, timeoutS]))
}

test('with a values file that asks the agents for nothing more, they restart once in the move', async () => {
  write({ operator: { replicas: 1 } })
  await until('run', 'cilium-alone')
  const once = await agents()
  expect(await operator.must('resume', '--yes')).toContain('the run is finished')
  expect(await agents()).toEqual(once)
  expect(await kubectl('-n kube-system get deployment cilium-operator -o jsonpath={.spec.replicas}')).toBe('1')
})

test('run || rollback with a bad value leaves the cluster on Cilium, with its CronJobs running', async () => {
  write({ operator: { replicas: 1 }, daemon: { runPath: '/var/run/cilium2' } })
  const before = await agents()
  const far = await kubectl('-n shop get pods -l app=far -o jsonpath={.items[0].status.podIP}')
  const seconds = await cutOffSeconds(lab, 's1', far, async () => {
    const said = await operator.ends(exitCodes.blocked, ['run', '--yes'])
    expect(unwrapped(said)).toContain('Only a1 got these values. It has the former ones again')
  })
  console.log(`the pods of a1 were cut off for ${seconds} s`)
  expect(await operator.must('rollback', '--yes')).toContain('Nothing to undo')
  expect(await agents()).toEqual({ s1: before.s1, a1: { pod: expect.any(String) } })
  expect(await onNode(lab, 's1', 'ip -o link')).not.toContain('flannel')
  expect(await kubectl('-n shop get cronjob report -o jsonpath={.spec.suspend}')).toBe('false')
})

test('a node joins between two stages, another reboots in the second, and a rollback brings both back', async () => {
  write({ operator: { replicas: 1 }, podLabels: { team: 'net' }, extraConfig: { 'bpf-ct-timeout-regular-any': '61s' } })
  await until('run', 'settings')
  await power(name, 'a2', 'on')
  await expect.poll(async () => Object.keys(await agents()), patiently).toHaveLength(3)
  await expectEverywhere('net', 60)

  await until('resume', 'unproved-operator')
  const before = await agents()
  await power(name, 'a1', 'off')
  await power(name, 'a1', 'on')
  await expect.poll(() => timeoutOn('a1'), patiently).toBe(61)
  await expect.poll(agents, patiently).toEqual(before)
  await operator.must('rollback', '--to', 'settings', '--yes')
  await expectEverywhere('net', 60)
  expect((await agents()).s1).toEqual(before.s1)
})

test('with a reboot in that stage, the run finishes with the same values on all nodes', async () => {
  await until('resume', 'unproved-served-1')
  await power(name, 'a1', 'off')
  await power(name, 'a1', 'on')
  await expect.poll(() => timeoutOn('a1'), patiently).toBe(61)
  expect(await operator.must('resume', '--yes')).toContain('the run is finished')
  await expectEverywhere('net', 61)
  await operator.must('rollback', '--to', 'settings', '--yes')
  await expectEverywhere('net', 60)
})
