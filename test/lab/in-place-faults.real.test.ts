import { afterAll, beforeAll, expect, test } from 'vitest'
import { addWorkload, sidesOf } from '../../bench/in-place/workload.ts'
import { exitCodes } from '../../src/base/errors.ts'
import { mustRun } from '../../src/base/program.ts'
import { waitUntil } from '../../src/lab/host.ts'
import { find, type Lab, list, power } from '../../src/lab/lab.ts'
import { namespaceOf } from '../../src/lab/layout.ts'
import { frontDoors } from './support/default-k3s/front-door.ts'
import { type Operator, operatorOf } from './support/default-k3s/operator.ts'
import { kubectl } from './support/default-k3s/ways.ts'
import { freshLab, takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'
import { expectUnnoticed, observed } from './support/observed.ts'
import { traces } from './support/traces.ts'

// What the gate can't do to its cluster: a wrong program, a node that is cut off, and one that loses its power. One cluster for all tests;
// each first brings it to where it starts, so `-t` can choose any.
// REAL_LAB names a lab that stays afterwards. REAL_SERVERS=3 takes three servers with etcd.
const { REAL_LAB, REAL_SERVERS = '1' } = process.env
const name = REAL_LAB ?? 'real-in-place'
let lab: Lab
let operator: Operator

beforeAll(async () => {
  const servers = Number(REAL_SERVERS)
  const isThere = REAL_LAB !== undefined && list().some((one) => one.name === name && one.complete)
  lab = isThere
    ? find(name)
    : await freshLab({ name, servers, agents: servers === 1 ? 1 : 0, twin: await frontDoors(), say: console.log })
  await addWorkload(lab)
  operator = await operatorOf(lab)
  if (!operator.hasInventory()) await operator.init({ podCidr: 'keep' })
})
afterAll(() => (REAL_LAB === undefined ? takeDown(name) : undefined))

const get = (what: string) => kubectl(lab, `-n kube-system get ${what} --ignore-not-found`)
const decision = () => get("configmap cni-migrate-handover -o 'jsonpath={.data.network}'")
const until = (command: 'run' | 'resume', step: string) =>
  operator.ends(exitCodes.stopped, [command, '--until', step, '--yes'])
const networkOn = async (node: string) => (await onNode(lab, node, 'cat /run/cni-migrate-handover/network')).trim()

async function startAt(place: 'proved' | 'trial'): Promise<void> {
  const now = await decision()
  if (now === '') await until('run', place)
  else if (place === 'proved' && now === 'cilium') await operator.must('rollback', '--to', 'proved', '--yes')
  else if (place === 'trial' && now === 'flannel') await until('resume', 'trial')
}

/** The node that a test takes away. Of three, it is the one without the probe's pods, so that those show what the others do. */
const victim = () => lab.nodes[1]?.name ?? ''

async function expectOthersConnected(what: string, work: () => Promise<unknown>): Promise<void> {
  const { paths } = await observed(lab, what, work)
  // Of two nodes, only the server is left, with the ways from outside to its pods.
  const between = victim() === sidesOf(lab).here.name ? [] : ['pod to pod, other node']
  for (const way of ['host port', "NodePort, pod's node", ...between])
    expect.soft(paths.find((path) => path.name === way)?.longestGap.ms, way).toBeLessThan(15_000)
}

test('a node that is cut off at the switch takes all nodes back to flannel', async () => {
  await startAt('proved')
  const lost = victim()
  const plug = (state: string) => mustRun(['ip', '-n', namespaceOf(name, 'bridge'), 'link', 'set', lost, state])
  const isOn = (network: string, node: string, timeoutMs: number) =>
    waitUntil({ waitingFor: () => `${node} to be on ${network}`, timeoutMs, everyMs: 50 }, async () =>
      (await networkOn(node)) === network ? true : undefined,
    )
  await expectOthersConnected('A node is cut off at the switch', async () => {
    const resumed = operator.migrate(['resume', '--until', 'trial', '--yes'])
    await isOn('cilium', lost, 300_000)
    await plug('down')
    try {
      await Promise.all(lab.nodes.map((node) => isOn('flannel', node.name, 15_000)))
    } finally {
      await plug('up')
    }
    const { code, said } = await resumed
    expect(code, said).toBe(exitCodes.failed)
    expect(said).toMatch(/The switch to Cilium was not confirmed/)
    expect(await until('resume', 'trial')).toContain('migrate rollback --to before-switch')
  })
})

test('a node that loses its power in the trial comes back on Cilium, and its pods survive the rollback', async () => {
  await startAt('trial')
  const lost = victim()
  await expectOthersConnected('A node loses its power', async () => {
    await power(name, lost, 'off')
    await power(name, lost, 'on')
    await waitUntil({ waitingFor: () => `pods on ${lost}`, timeoutMs: 300_000, everyMs: 2_000 }, async () =>
      Number(await onNode(lab, lost, 'ip -o link | grep -c lxc || :')) > 5 ? true : undefined,
    )
    await kubectl(lab, '-n in-place wait --for=condition=Available deployments --all --timeout=300s')
    await until('resume', 'trial-holds')
  })
  expect(await networkOn(lost)).toBe('cilium')
  await expectUnnoticed(lab, 'The rollback from the trial', () => operator.must('rollback', '--yes'))
  for (const { name } of lab.nodes) expect(await traces(lab, name)).toBe('')
})
