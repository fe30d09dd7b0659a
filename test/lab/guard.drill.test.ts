import { afterAll, beforeAll, expect, test } from 'vitest'
import { breakNode, find, type Lab, repairNode } from '../../src/lab/lab.ts'
import { type ClusterState, differences, settledState } from './support/cluster-state.ts'
import { takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'
import { migrate, migrateUntil, mustMigrate } from './support/migrate.ts'
import { everyNodeReady } from './support/nodes-ready.ts'
import { smallLab } from './support/small-lab.ts'

/**
 * The field report's incident: at Cilium's first start the agent crash-loops and takes two of three servers off the network,
 * not even ping gets through. There it took a walk to a power switch.
 */
const name = 'guard'
const cut = ['s1', 's2']
let lab: Lab
let before: ClusterState

beforeAll(async () => {
  lab = await smallLab({ name, servers: 3, agents: 1 })
  before = await settledState(lab)
})
afterAll(() => takeDown(name))

/** A run into the incident. When a guard fires is tested in under-guard.test.ts, and its timer in guard-machine. */
async function incident(nodes: readonly string[], ...command: string[]) {
  for (const node of nodes) breakNode(name, node, { name: 'cilium-crash', value: 'link-down' })
  const pids = find(name).nodes.map(({ pid }) => pid)
  const { code, stdout, stderr } = await migrate(lab, [...command, '--yes'])
  expect(code, stderr).toBe(1)
  expect(
    find(name).nodes.map(({ pid }) => pid),
    'nobody touched a power switch',
  ).toEqual(pids)
  const said = stdout + stderr
  for (const node of nodes) expect(said).toMatch(new RegExp(`${node}: its guard timer fired at .*set eth0 up`))
  expect(said).toMatch(/next: .*migrate resume/i)
}

const repair = (nodes: readonly string[]) => {
  for (const node of nodes) repairNode(name, node, 'cilium-crash')
}

/** No timer, no receipt, nothing held down. */
async function expectNoGuards(): Promise<void> {
  const left =
    "ls -d /var/lib/cni-migrate /etc/systemd/system/cni-migrate* /etc/systemd/system/*/cni-migrate* /run/cilium.held* 2>/dev/null; systemctl list-units --all --plain --no-legend 'cni-migrate*'; [ ! -f /run/cilium ]"
  for (const { name: node } of lab.nodes) expect(await onNode(lab, node, left), node).toBe('')
}

const live = ['--runbook', 'k3s-flannel-to-cilium-live', '--policies', 'open']

async function expectBackAndHeld(): Promise<void> {
  const status = await mustMigrate(lab, 'status')
  for (const node of cut) {
    expect(status).toContain(`${node}: its guard timer fired`)
    expect(status).toContain(`A guard (migrate's safety timer) has stopped Cilium's agent on ${node},`)
    expect(await onNode(lab, node, 'cat /run/cilium')).toContain("holds Cilium's agent down")
  }
  // K3s ran on: etcd has all its members again, and nodes that are back are Ready again.
  await everyNodeReady(lab, 's3')
}

test('two of three servers are cut off, come back by themselves, and the run says so', async () => {
  await incident(cut, 'run')
  await expectBackAndHeld()
})

test('with the cause still there, a rollback restores the cluster', async () => {
  await mustMigrate(lab, 'rollback', '--yes')
  await expectNoGuards()
  expect(differences(before, await settledState(lab))).toEqual([])
})

test('the same happens in a second run, node by node', async () => {
  await incident(cut, 'run', ...live)
  await expectBackAndHeld()
})

test('with the cause repaired, a resume lets the agents start again, moves a node, and leaves no guard', async () => {
  repair(cut)
  await migrateUntil(lab, 'step.afterCheckpoint:uncordon-1', 'resume', '--yes')
  const left =
    'ls -d /var/lib/cni-migrate/*/guard /etc/systemd/system/cni-migrate*guard* 2>/dev/null; [ -d /run/cilium ]'
  for (const { name: node } of lab.nodes) expect(await onNode(lab, node, left), node).toBe('')
})

test('a server that is cut off when its agent is recreated comes back, and a rollback moves pods back', async () => {
  await incident(['s1'], 'resume')
  await mustMigrate(lab, 'rollback', '--yes')
  repair(['s1'])
  await expectNoGuards()
  expect(differences(before, await settledState(lab))).toEqual([])
})

test('when migrate is killed with guards armed, no healthy node loses its agent, and a rollback goes on from there', async () => {
  const { code } = await migrate(lab, ['run', '--yes'], 'task.afterApply:cilium-beside')
  expect(code).toBe(128 + 9)
  const receipt = '/var/lib/cni-migrate/*/guard/receipt'
  const receipts = `for guard in /var/lib/cni-migrate/*/guard; do [ ! -d $guard ] || until cat ${receipt}; do sleep 1; done; done`
  const said = await Promise.all(lab.nodes.map((one) => onNode(lab, one.name, `${receipts}; [ ! -f /run/cilium ]`)))
  expect(said.filter(Boolean), 'only the canary had a guard').toEqual([expect.stringMatching(/^spared: /)])
  expect(await mustMigrate(lab, 'rollback', '--yes')).toMatch(
    /its guard timer \(which restores the network of a cut-off node\) expired, and changed nothing/,
  )
  await expectNoGuards()
  expect(differences(before, await settledState(lab))).toEqual([])
})
