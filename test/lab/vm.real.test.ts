import { afterAll, beforeAll, expect, test } from 'vitest'
import { listPods } from '../../bench/in-place/api.ts'
import { exitCodes } from '../../src/base/errors.ts'
import { components } from '../../src/lab/components.ts'
import { waitUntil } from '../../src/lab/host.ts'
import { find, type Lab, list } from '../../src/lab/lab.ts'
import { defaultKernel } from '../../src/lab/vm/choice.ts'
import { type Operator, operatorOf } from './support/default-k3s/operator.ts'
import { kubectl } from './support/default-k3s/ways.ts'
import { accept } from './support/edit-inventory.ts'
import { freshLab, takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'
import { traces } from './support/traces.ts'
import { fewPods, heldDuring, wrongWays } from './support/vm/few-pods.ts'
import { addVlans, vlansDuring } from './support/vm/vlans.ts'

// A move in place with an agent that has a kernel of its own: one that renames only an interface that is down, and has
// no TCX. Each test starts where the one before it ended. REAL_LAB names a lab that stays, REAL_KERNEL another kernel.
const { REAL_LAB, REAL_KERNEL = defaultKernel } = process.env
const name = REAL_LAB ?? 'real-vm'
let lab: Lab
let operator: Operator

beforeAll(async () => {
  const isThere = REAL_LAB !== undefined && list().some((one) => one.name === name && one.complete)
  const vm = new Map([['a1', REAL_KERNEL]])
  lab = isThere
    ? find(name)
    : await freshLab({ name, servers: 1, agents: 1, vm, twin: fewPods, disabled: components, say: console.log })
  await addVlans(lab, 'a1')
  operator = await operatorOf(lab)
  // Emulated, Cilium's operator starts too slowly for its liveness probe.
  const values = { operator: { replicas: 1, nodeSelector: { 'kubernetes.io/hostname': 's1' } } }
  if (!operator.hasInventory()) await operator.init({ podCidr: 'keep', values })
  accept(operator, 'bandwidth-limit:few/door')
})
afterAll(() => (REAL_LAB === undefined ? takeDown(name) : undefined))

/** What a restart changes, of the pods that are not on the host's network. */
async function pods(node?: string) {
  const listed = await listPods(lab)
  if (listed === undefined) throw new Error('the server does not answer')
  return listed.items
    .filter((pod) => !pod.isOnHostNetwork && !pod.isEnding && !pod.namespace.startsWith('cni-migrate'))
    .filter((pod) => node === undefined || pod.node === node)
    .map(({ name, address, restarts }) => ({ name, address, restarts }))
}

/** An emulated node is late at will, so this asks that nothing is lost, and only prints how long it took. */
async function expectNothingLost(what: string, work: () => Promise<unknown>): Promise<void> {
  expect(await wrongWays(lab)).toEqual([])
  const [before, since] = [await pods(), performance.now()]
  // What was lost matters most when the work has failed.
  const tried = () => work().catch((error) => expect.soft(error, what).toBeUndefined())
  const vlans = await vlansDuring(lab, 'a1', async () => {
    const silenceMs = await heldDuring(lab, tried)
    const tookS = Math.round((performance.now() - since) / 1000)
    console.log(`${what} took ${tookS} s. Longest silence of a held connection: ${silenceMs} ms`)
    expect.soft(silenceMs, 'the held connection').not.toBeNull()
  })
  for (const { vlan, sent, lostAt } of vlans) {
    console.log(`VLAN ${vlan}: ${sent - lostAt.length} of ${sent} pings were answered`)
    expect.soft(lostAt, `VLAN ${vlan}`).toEqual([])
  }
  expect.soft(await pods()).toEqual(before)
  expect.soft(await wrongWays(lab)).toEqual([])
}

const network = async () => (await onNode(lab, 'a1', 'cat /run/cni-migrate-handover/network || :')).trim()

test('the agent has its own kernel and cgroup v2, and pre-flight blocks nothing', async () => {
  const kernel = lab.nodes[1]?.vm?.kernel
  expect(await onNode(lab, 'a1', 'uname -r; stat -f -c %T /sys/fs/cgroup')).toBe(`${kernel}\ncgroup2fs\n`)
  await operator.must('preflight')
})

test('running pods move to the trial', async () => {
  await expectNothingLost('The move to the trial', () =>
    operator.ends(exitCodes.stopped, [
      operator.newestRun() === undefined ? 'run' : 'resume',
      '--until',
      'trial',
      '--yes',
    ]),
  )
  expect(await network()).toBe('cilium')
})

test('the agent reboots in the trial, and comes back on Cilium with its VLANs', async () => {
  const bootId = async () => (await lab.exec('a1', ['cat', '/proc/sys/kernel/random/boot_id'])).stdout
  const [firstBoot, onServer, onAgent] = [await bootId(), await pods('s1'), await pods('a1')]
  // The connection may end before the answer.
  await lab.exec('a1', ['systemctl', 'reboot'])
  let waiting = ['the reboot']
  await waitUntil({ waitingFor: () => waiting.join(', '), timeoutMs: 1_800_000, everyMs: 5_000 }, async () => {
    if ([firstBoot, ''].includes(await bootId())) return undefined
    const now = await pods('a1')
    waiting = onAgent
      .filter((old) => now.some((pod) => pod.name === old.name && pod.restarts === old.restarts))
      .map(({ name }) => name)
    if (waiting.length === 0) waiting = await wrongWays(lab)
    return waiting.length === 0 ? true : undefined
  })
  await kubectl(lab, '-n kube-system rollout status daemonset cilium --timeout=600s')
  expect(await network()).toBe('cilium')
  expect(await pods('s1')).toEqual(onServer)
  for (const { vlan, lostAt } of await vlansDuring(lab, 'a1', async () => {})) expect(lostAt, vlan).toEqual([])
})

test('the move goes on to its end', async () => {
  await expectNothingLost('The rest of the move', () => operator.must('resume', '--yes'))
  expect(await onNode(lab, 'a1', 'ip -brief link')).not.toMatch(/^(flannel\.1|cni0)/m)
})

test('the rollback leaves nothing', async () => {
  await expectNothingLost('The rollback', () => operator.must('rollback', '--yes'))
  for (const { name } of lab.nodes) expect(await traces(lab, name)).toBe('')
})
