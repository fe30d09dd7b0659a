import { copyFileSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { parse } from 'yaml'
import { exitCodes } from '../../src/base/errors.ts'
import { find, type Lab, list, power } from '../../src/lab/lab.ts'
import { frontDoors } from './support/default-k3s/front-door.ts'
import { type Operator, operatorOf } from './support/default-k3s/operator.ts'
import { everyWayWorks, kubectl } from './support/default-k3s/ways.ts'
import { freshLab, takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'
import { traces } from './support/traces.ts'

// The way back from the trial, with nothing but the run's folder. REAL_LAB names a lab that stays afterwards.
const { REAL_LAB } = process.env
const name = REAL_LAB ?? 'real-node-down'
const promisedMs = 10_000
let lab: Lab
let operator: Operator

beforeAll(async () => {
  const isThere = REAL_LAB !== undefined && list().some((one) => one.name === name && one.complete)
  lab = isThere ? find(name) : await freshLab({ name, servers: 1, agents: 1, twin: await frontDoors() })
  operator = await operatorOf(lab)
})
afterAll(() => (REAL_LAB === undefined ? takeDown(name) : undefined))

async function toTrialAndLoseTheChart(): Promise<void> {
  const chart = join(operator.home, 'chart.tgz')
  copyFileSync(join(lab.stateDir, parse(readFileSync(lab.inventoryFile, 'utf8')).cilium.chart.path), chart)
  if (!operator.hasInventory()) await operator.init({ podCidr: 'keep', chart: { path: chart } })
  await operator.ends(exitCodes.stopped, ['run', '--until', 'trial', '--yes'])
  rmSync(chart)
}

/** @returns the last line of its output */
async function rollBackInTime(exitCode: number): Promise<unknown> {
  const beganMs = Date.now()
  const { code, stdout, said } = await operator.migrate(['rollback', '--yes', '--json'])
  expect(code, said).toBe(exitCode)
  const events = stdout.match(/^\{.*/gm)?.map((line) => JSON.parse(line)) ?? []
  const back = events.find(({ message }) => message?.startsWith('flannel carries the pods again'))
  const afterMs = Date.parse(back?.time) - beganMs
  console.log(`on flannel after ${afterMs} ms; ended after ${Date.now() - beganMs} ms`)
  expect.soft(afterMs).toBeLessThan(promisedMs)
  return events.at(-1)
}

async function expectNothingLeft(): Promise<void> {
  for (const node of lab.nodes) {
    expect(await traces(lab, node.name)).toBe('')
    expect(await onNode(lab, node.name, 'ls /var/lib/cni-migrate 2>/dev/null || :')).toBe('')
  }
  const objects = await kubectl(lab, '-n kube-system get helmcharts,daemonsets,configmaps,roles,leases -o name')
  expect(objects).not.toMatch(/cni-migrate|(helmchart|daemonset).*cilium/)
  await everyWayWorks(lab)
}

const podsOn = (node: string) =>
  kubectl(
    lab,
    `-n web get pods -l app=hello --field-selector spec.nodeName=${node} -o 'jsonpath={..podIP} {..containerID}'`,
  )

test('the agent is off: the server goes back, the agent follows by itself, and a second rollback finishes', async () => {
  await toTrialAndLoseTheChart()
  const before = await podsOn('s1')
  await power(name, 'a1', 'off')
  expect(await rollBackInTime(exitCodes.stopped)).toMatchObject({
    message: expect.stringMatching(/waits for a1\. Left on a1: adopt/),
    next: expect.stringContaining('migrate rollback'),
  })
  expect(await operator.must('status')).toMatch(/being rolled back: the rest of the rollback waits for a1/)
  expect(await traces(lab, 's1')).toBe('')
  expect(await kubectl(lab, "get node s1 -o 'jsonpath={.spec.taints}'")).toBe('')
  const [address] = before.split(' ')
  const fromAnotherPod = `-n web exec $(k3s kubectl -n web get pods -l app=shop --field-selector spec.nodeName=s1 -o name) --`
  expect(await kubectl(lab, `${fromAnotherPod} timeout 3 wget -qO- http://${address}:8080/`)).toBe('hello\n')

  await power(name, 'a1', 'on')
  await everyWayWorks(lab)
  expect(await onNode(lab, 'a1', 'cat /run/cni-migrate-handover/network')).toBe('flannel\n')
  const returned = await podsOn('a1')

  await operator.must('rollback', '--yes')
  await expectNothingLeft()
  expect([await podsOn('s1'), await podsOn('a1')]).toEqual([before, returned])
})

test('with every node up, flannel carries the pods within 10 s, and Cilium is removed afterwards', async () => {
  await toTrialAndLoseTheChart()
  await rollBackInTime(exitCodes.done)
  await expectNothingLeft()
})
