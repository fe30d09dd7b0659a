import { afterAll, beforeAll, expect, test } from 'vitest'
import { waitUntil } from '../../src/lab/host.ts'
import { type Lab, power } from '../../src/lab/lab.ts'
import { ciliumByHand } from './support/cilium-by-hand.ts'
import { settledState } from './support/cluster-state.ts'
import { quietLab, takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'
import { migrate, mustMigrate } from './support/migrate.ts'

const name = 'real-loop'
let lab: Lab

beforeAll(async () => {
  lab = await quietLab({ name, servers: 1, agents: 1 })
})
afterAll(() => takeDown(name))

/**
 * Who reaches whom. Without NodePorts: whom a policy sees behind one depends on the network
 * (docs/traffic.md). Without the name of CoreDNS's pod: Cilium's operator replaces that pod where
 * Cilium did not start it.
 */
const reach = async () =>
  ((await settledState(lab)).reach ?? [])
    .filter((line) => !line.includes(' > nodeport:'))
    .map((line) => line.replaceAll(/coredns-[\w-]+/g, 'coredns'))

test('cilium-crashloop-recovery removes a Cilium that fails beside flannel, while a node is off', async () => {
  const recovery = ['--runbook', 'cilium-crashloop-recovery']
  const healthy = await reach()
  // `apply` would copy the chart into an annotation, for which it is too large.
  const created = await lab.exec('s1', ['k3s', 'kubectl', 'create', '-f', '-'], {
    stdin: JSON.stringify(ciliumByHand(lab)),
  })
  expect(created.code, created.stderr).toBe(0)
  const waitingFor = () => "Cilium's tunnel to fail"
  await waitUntil({ waitingFor, timeoutMs: 300_000, everyMs: 2_000 }, async () =>
    (await onNode(lab, 's1', 'ip -o link show cilium_vxlan 2>&1 || :')).includes('state DOWN') ? true : undefined,
  )
  // The tunnel fails before the agents are ready. Ready agents are the hard case: only the tunnel tells.
  await onNode(lab, 's1', 'k3s kubectl -n kube-system rollout status daemonset/cilium --timeout=300s')
  expect(await mustMigrate(lab, 'preflight', '--json', ...recovery)).toMatch(/cilium_vxlan is DOWN on/)
  await power(name, 'a1', 'off')
  expect(await mustMigrate(lab, 'plan', ...recovery)).toMatch(/a1: the node is unreachable/)
  const running = migrate(lab, ['run', '--yes', ...recovery])
  await power(name, 'a1', 'on')
  const { code, stdout, stderr } = await running
  expect(code, `${stdout.slice(-4_000)}\n${stderr}`).toBe(0)
  expect(await reach()).toEqual(healthy)
  expect(await mustMigrate(lab, 'plan', ...recovery)).toMatch(/Nothing to do/)
})
