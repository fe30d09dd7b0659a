/** Moves during which the folder is lost, a node joins and leaves, and an application is deployed. The tests build on each other. */

import { existsSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { keepJoinerOut } from '../../bench/gate/strikes.ts'
import { noticed } from '../../bench/in-place/judge.ts'
import { answersDuring, slowApp } from '../../bench/in-place/slow-app.ts'
import { addWorkload, applyAndWait, space } from '../../bench/in-place/workload.ts'
import { exitCodes } from '../../src/base/errors.ts'
import { find, type Lab, list, power } from '../../src/lab/lab.ts'
import { deployment, namespace } from '../../src/lab/scenarios/manifests.ts'
import { joinerKey } from '../../src/moves/in-place/joiner-taint.ts'
import { originFile } from '../../src/rollback/take-over/origin.ts'
import { type Operator, operatorOf } from './support/default-k3s/operator.ts'
import { kubectl } from './support/default-k3s/ways.ts'
import { editInventory } from './support/edit-inventory.ts'
import { freshLab, takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'
import { expectUnnoticed, observed } from './support/observed.ts'
import { busybox } from './support/own-images.ts'
import { traces } from './support/traces.ts'

// REAL_LAB names a lab that stays afterwards.
const { REAL_LAB } = process.env
const name = REAL_LAB ?? 'real-living'
const patiently = { interval: 1_000 }
/** Without a2, which the probe leaves alone. */
let lab: Lab
let newcomer: Lab['nodes'][number]
let operator: Operator

beforeAll(async () => {
  const twin = { summary: 'empty', minNodes: 3, workload: () => ({ pods: 0, objects: [namespace('living')] }) }
  const disabled = ['traefik', 'metrics-server', 'local-storage']
  const isThere = REAL_LAB !== undefined && list().some((one) => one.name === name && one.complete)
  const whole = isThere ? find(name) : await freshLab({ name, servers: 1, agents: 2, disabled, twin })
  lab = { ...whole, nodes: whole.nodes.slice(0, 2) }
  newcomer = whole.nodes[2]
  operator = await operatorOf(lab)
  if (isThere) return
  await keepJoinerOut(whole)
  await addWorkload(lab, 16)
  await operator.init({ podCidr: 'keep' })
})
afterAll(() => (REAL_LAB === undefined ? takeDown(name) : undefined))

const until = (command: string, step: string) => operator.ends(exitCodes.stopped, [command, '--until', step, '--yes'])
const oneLine = (said: string) => said.replaceAll(/\s+/g, ' ')

/** Nothing but `init`: neither the chart nor the values. @returns what it says */
async function loseMachine(): Promise<string> {
  for (const file of ['.migrate', 'inventory.yaml']) rmSync(join(operator.home, file), { recursive: true })
  await expect.poll(() => kubectl(lab, 'get --raw /readyz'), patiently).toBe('ok')
  return oneLine(await operator.must('init', lab.nodes[0].address))
}

test("the folder is lost in the trial, a server's note is hostile, and another machine rolls back", async () => {
  await until('run', 'trial')
  await loseMachine()
  const note = await onNode(lab, 's1', `cat ${originFile}`)
  const plant = (more: object) =>
    lab.exec('s1', ['tee', originFile], { stdin: JSON.stringify({ ...JSON.parse(note), ...more }) })
  const command = '$(touch /tmp/cni-migrate-planted)'
  await plant({ lackedImages: [command] })
  const refused = await operator.migrate(['rollback', '--yes'])
  expect([refused.code, oneLine(refused.said)]).toEqual([2, expect.stringContaining('was not written by migrate')])

  await plant({ runId: command, cniFiles: [...JSON.parse(note).cniFiles, command], script: command })
  await expectUnnoticed(lab, 'The rollback of a trial', () => operator.must('rollback', '--yes'))
  for (const { name } of lab.nodes)
    expect([await traces(lab, name), await onNode(lab, name, 'ls /tmp | grep planted || :')]).toEqual(['', ''])
  expect(existsSync('/tmp/cni-migrate-planted')).toBe(false)
  rmSync(join(operator.home, 'inventory.yaml'))
  await operator.init({ podCidr: 'keep' })
})

test('a node that joins in the trial is named at once, and brought along with its pod', async () => {
  await until('run', 'trial')
  await onNode(lab, 'a2', 'systemctl start k3s-agent')
  await expect.poll(() => kubectl(lab, 'get events -n default'), patiently).toMatch(/JoinedDuringMove +node\/a2/)
  // Its owner wants a pod there anyway.
  await kubectl(lab, `taint node a2 ${joinerKey}-`)
  const container = { name: 'late', image: busybox, command: ['sleep', '1d'] }
  await applyAndWait(lab, [
    deployment({ namespace: space, name: 'late', labels: { role: 'newcomer' } }, [container], { nodes: ['a2'] }),
  ])
  const late = () => kubectl(lab, `-n ${space} get pods -l app=late -o jsonpath='{..podIP} {..containerID}'`)
  const before = await late()
  expect(await operator.ends(exitCodes.worse, ['verify'])).toContain('a2 (')
  expect(oneLine(await operator.ends(exitCodes.blocked, ['resume', '--yes']))).toContain('has joined with flannel')

  editInventory(operator, (inventory) =>
    inventory.addIn(['nodes'], { name: 'a2', role: 'agent', address: newcomer.address }),
  )
  await expectUnnoticed(lab, 'A node is brought along', async () => {
    expect(oneLine(await until('resume', 'trial'))).toContain('new nodes a2')
  })
  expect(await onNode(lab, 'a2', 'cat /run/cni-migrate-handover/network')).toBe('cilium\n')
  const far = await kubectl(lab, `-n ${space} get pods -l app=far -o jsonpath='{..podIP}'`)
  await kubectl(lab, `-n ${space} exec deploy/late -- nc -w 3 ${far} 8080 -e true`)
  expect(await late()).toBe(before)
  expect(await kubectl(lab, 'get node a2 -o yaml')).not.toContain(joinerKey)
})

test('without that node and without the folder, another machine switches back', async () => {
  await kubectl(lab, `-n ${space} delete deployment late --cascade=foreground`)
  await power(name, 'a2', 'off')
  await kubectl(lab, 'delete node a2')
  const onA2 = () => kubectl(lab, 'get pods -A --field-selector spec.nodeName=a2 -o name')
  await expect.poll(onA2, patiently).toBe('')
  expect(await loseMachine()).toContain('A move is in the trial')
  await expectUnnoticed(lab, 'Back and forth', async () => {
    await operator.must('rollback', '--to', 'proved', '--yes')
    expect(await onNode(lab, 'a1', 'cat /run/cni-migrate-handover/network')).toBe('flannel\n')
    await until('resume', 'trial')
  })
})

/** Deploys the slow application again every 30 s. @returns its answers, counted */
async function whileDeploying(work: () => Promise<unknown>): Promise<Record<string, number>> {
  const deploy = 'while :; do sleep 30; k3s kubectl -n living rollout restart deployment slow; done'
  await onNode(lab, 's1', `systemd-run -u deploying sh -c '${deploy}'`)
  await using after = new AsyncDisposableStack()
  after.defer(async () => void (await onNode(lab, 's1', 'systemctl stop deploying')))
  const answers = await answersDuring(lab, work)
  return Object.fromEntries([...Map.groupBy(answers, ({ text }) => text)].map(([text, all]) => [text, all.length]))
}

test('the folder is lost in the commit, and a third machine finishes. No pod gets a client early', async () => {
  await applyAndWait(lab, slowApp(lab))
  const answers = await whileDeploying(() =>
    observed(
      lab,
      'The commit',
      async () => {
        await operator.killedAt('task.afterApply:commit-servers', 'resume', '--yes')
        expect(await loseMachine()).toContain('A move is in the commit')
        expect(await operator.must('resume', '--yes')).toContain('the run is finished')
      },
      (figures) => noticed(figures).filter((problem) => !problem.includes('living/slow-')),
    ),
  )
  console.log(answers)
  expect(answers.ok).toBeGreaterThan(100)
  expect(answers.early).toBeUndefined()
  expect(await kubectl(lab, 'get services -A -o yaml')).not.toMatch(/publishNotReady|cni-migrate/)
})

test('that machine rolls everything back', async () => {
  await kubectl(lab, '-n living rollout status deployment slow')
  await expectUnnoticed(lab, 'The rollback', () => operator.must('rollback', '--yes'))
  for (const node of lab.nodes) {
    expect(await traces(lab, node.name)).toBe('')
    expect(await onNode(lab, node.name, 'ls -d /var/lib/cni-migrate /etc/rancher/k3s/*/*cni-migrate* 2>&- || :')).toBe(
      '',
    )
  }
})
