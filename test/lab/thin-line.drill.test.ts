/**
 * Four nodes behind 1 Mbit/s and 150 ms of round trip are moved in place and rolled back. The tests build on each other, in this
 * order.
 */
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Lab, up } from '../../src/lab/lab.ts'
import { app, policy, tcpPort } from '../../src/lab/scenarios/manifests.ts'
import type { Scenario } from '../../src/lab/scenarios/scenario.ts'
import { takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'
import { mustMigrate } from './support/migrate.ts'
import { smallWorkload } from './support/small-lab.ts'
import { thinAndLongLine } from './support/thin-line.ts'
import { traces } from './support/traces.ts'
import { startWitness } from './support/witness.ts'

const name = 'thin-line'
/** For one command. Only one that hangs takes that long. */
const timeout = 3_600_000
let lab: Lab
let line: Awaited<ReturnType<typeof thinAndLongLine>>
let expectUnnoticed: () => Promise<void>

/** Each node has rules for every policy, and these are most of what is read from it. The gate has as many. */
const policies = Array.from({ length: 60 }, (_, at) =>
  policy('default', `web-${at}`, {
    podSelector: app('web'),
    policyTypes: ['Ingress'],
    ingress: [{ from: [{ podSelector: app('door') }], ports: [tcpPort(9000 + at)] }],
  }),
)
const twin: Scenario = {
  ...smallWorkload,
  workload(nodes, images) {
    const { pods, objects } = smallWorkload.workload(nodes, images)
    return { pods, objects: [...objects, ...policies] }
  },
}

beforeAll(async () => {
  await takeDown(name)
  lab = await up({ name, servers: 1, agents: 3, twin })
  expectUnnoticed = await startWitness(lab, 'a1', 'a2')
  line = await thinAndLongLine(lab)
})
afterAll(async () => {
  await line?.end()
  await takeDown(name)
})

const onAll = (script: string) => Promise.all(lab.nodes.map((node) => onNode(lab, node.name, script)))

/** Runs `migrate`, and notes beside the test's result what it took. */
async function migrate(annotate: (text: string) => Promise<unknown>, ...args: string[]): Promise<string> {
  const [beganMs, before] = [Date.now(), await line.carried()]
  const said = await mustMigrate(lab, ...args)
  const { upBytes, downBytes } = await line.carried()
  const [sent, received] = [upBytes - before.upBytes, downBytes - before.downBytes].map((bytes) =>
    (bytes / 1e6).toFixed(1),
  )
  await annotate(`${args[0]}: ${Math.round((Date.now() - beganMs) / 1000)} s, ${sent} MB sent, ${received} MB received`)
  return said
}

/** By each node's systemd: a guard's timer starts when it is armed, and its service when it fires. */
async function expectGuardsUnfired(): Promise<void> {
  for (const started of await onAll("journalctl -o cat _PID=1 | grep '^Started cni-migrate'")) {
    expect(started).toContain('guard.timer')
    expect(started).not.toContain('guard.service')
  }
}

/** The commands that timed out or lost their connection. To disarm a guard, `migrate` closes the old one itself. */
const lostCommands = () =>
  globSync(join(lab.stateDir, `.migrate/${name}/runs/*/log/*.log`)).flatMap(
    (file) => readFileSync(file, 'utf8').match(/^\S+ #\d+ (outcome unknown|error): (?!this program closed).*/gm) ?? [],
  )

test('in each direction, the line takes 75 ms and carries 1 Mbit/s', async () => {
  // The nodes have this machine's clock. The quickest of several tries is the line's own: a busy machine only adds.
  const script = `now() { date +%s%3N; }
    coproc ssh -F ${lab.stateDir}/ssh_config s1 'while read -r up down; do head -c $up >/dev/null; date +%s%3N; head -c $down /dev/urandom; done'
    exec 3<&"\${COPROC[0]}" 4>&"\${COPROC[1]}"
    for bytes in 0 0 0 0 0 0 0 0 500000; do
      sent=$(now); echo $bytes $bytes >&4; head -c $bytes /dev/urandom >&4
      read -r turned <&3; head -c $bytes <&3 >/dev/null
      echo $((turned - sent)) $(($(now) - turned))
    done`
  const { stdout, stderr } = await lab.run(['bash', '-c', script])
  const tries = stdout
    .trim()
    .split('\n')
    .map((one) => one.split(' ').map(Number))
  expect(tries, stderr).toHaveLength(9)
  for (const way of [0, 1]) {
    expect(Math.min(...tries.map((ms) => ms[way]))).toBeGreaterThanOrEqual(75)
    expect(tries[8][way]).toBeGreaterThanOrEqual(4_000)
  }
})

test('the nodes are moved, no guard fires, and no command is lost', { timeout }, async ({ annotate }) => {
  await migrate(annotate, 'plan', '-o', join(lab.stateDir, 'plan.json'))
  expect(await migrate(annotate, 'run', join(lab.stateDir, 'plan.json'), '--yes')).toContain('the run is finished')
  for (const links of await onAll('ip -o link')) {
    expect(links).toContain('cilium_host')
    expect(links).not.toContain('flannel')
  }
  await expectGuardsUnfired()
  expect(lostCommands()).toEqual([])
  await expectUnnoticed()
})

test('they are rolled back in the same way, and nothing is left', { timeout }, async ({ annotate }) => {
  await migrate(annotate, 'rollback', '--yes')
  for (const links of await onAll('ip -o link')) expect(links).toContain('flannel.1')
  for (const node of lab.nodes) expect(await traces(lab, node.name)).toBe('')
  await expectGuardsUnfired()
  expect(lostCommands()).toEqual([])
  await expectUnnoticed()
})
