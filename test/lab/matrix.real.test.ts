import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { stringify } from 'yaml'
import { compare, show } from '../../bench/matrix/compare.ts'
import type { Recording } from '../../bench/matrix/outcome.ts'
import { record } from '../../bench/matrix/record.ts'
import { addWorkload } from '../../bench/matrix/workload.ts'
import { exitCodes } from '../../src/base/errors.ts'
import { find, type Lab, list } from '../../src/lab/lab.ts'
import { frontDoors } from './support/default-k3s/front-door.ts'
import { type Operator, operatorOf } from './support/default-k3s/operator.ts'
import { kubectl } from './support/default-k3s/ways.ts'
import { freshLab, takeDown } from './support/fresh-lab.ts'

// One run from flannel to native routing without kube-proxy, and its rollback. At each stop the matrix of bench/matrix is
// compared with flannel's. The tests go in order, and `-t` can leave stages out.
// REAL_LAB names a lab that stays afterwards, with the recordings beside its inventory.
const { REAL_LAB } = process.env
const name = REAL_LAB ?? 'real-matrix'
const stages = ['services', 'settings', 'masquerading', 'host-routing', 'native-routing', 'tunnel-off']
// Cilium up to 1.19.4 needs this beside a policy with an ipBlock (CVE-2026-56743).
const forIpBlocks = { clustermesh: { policyDefaultLocalCluster: false } }
const values = {
  kubeProxyReplacement: true,
  routingMode: 'native',
  autoDirectNodeRoutes: true,
  ipv4NativeRoutingCIDR: '10.42.0.0/16',
  ipam: { mode: 'kubernetes' },
  bpf: { masquerade: true },
  hubble: { enabled: false },
  envoy: { enabled: false },
  operator: { replicas: 1 },
  ...forIpBlocks,
}
let lab: Lab
let operator: Operator

const traefik = (words: string) => kubectl(lab, `-n kube-system ${words} service traefik`)

beforeAll(async () => {
  const isThere = REAL_LAB !== undefined && list().some((one) => one.name === name && one.complete)
  lab = isThere
    ? find(name)
    : await freshLab({ name, servers: 1, agents: 1, twin: await frontDoors(), say: console.log })
  await traefik(`patch -p '{"spec":{"externalTrafficPolicy":"Local"}}'`)
  await addWorkload(lab)
  operator = await operatorOf(lab)
  writeFileSync(join(operator.home, 'values.yaml'), stringify(values))
  if (!operator.hasInventory()) await operator.init({ podCidr: 'keep', valuesFile: 'values.yaml' })
})
afterAll(() => (REAL_LAB === undefined ? takeDown(name) : undefined))

async function recorded(stop: string): Promise<Recording> {
  const recording = await record(lab)
  writeFileSync(join(operator.home, `matrix-${stop}.json`), JSON.stringify(recording))
  return recording
}

let flannel: Recording
const plans = { ofMove: '', whole: '' }

async function expectAsOnFlannel(stop: string, plan: string): Promise<void> {
  const comparison = compare(flannel, await recorded(stop), plan)
  console.log(`${stop}: ${show(comparison)}`)
  expect.soft(comparison.unnamed.length, stop).toBe(0)
}
const until = (command: string, step: string) => operator.ends(exitCodes.stopped, [command, '--until', step, '--yes'])

test('two recordings on flannel are the same', async () => {
  flannel = await recorded('flannel')
  expect(flannel.cluster.hasCilium).toBe(false)
  // A workload that does not work would compare as equal, too.
  const fates = Object.values(flannel.cells).map(({ fate }) => fate)
  expect(fates.filter((fate) => fate === 'arrives').length).toBeGreaterThan(fates.length / 2)
  await expectAsOnFlannel('flannel-again', '')
})

test('in the trial and at the end of the move, the plan named every difference', async () => {
  plans.ofMove = await operator.must('plan', '--runbook', 'k3s-flannel-to-cilium-in-place')
  plans.whole = await operator.must('plan')
  await until('run', 'trial')
  await expectAsOnFlannel('trial', plans.ofMove)
  await until('resume', 'move')
  await expectAsOnFlannel('move', plans.ofMove)
})

test.each(stages)('after the stage %s, the plan named every difference', async (stage) => {
  await until('resume', stage)
  await expectAsOnFlannel(stage, plans.whole)
})

test('after the rollback, every cell is as on flannel', async () => {
  await operator.must('rollback', '--yes')
  await expectAsOnFlannel('rollback', '')
  expect(await traefik("get -o 'jsonpath={.spec.externalTrafficPolicy}'")).toBe('Local')
})
