/** The one way to flannel on three servers and an agent: from the end of the move, and from the end of the stages. The tests go in order. */
import { renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { addProbedPods } from '../../bench/gate/workload.ts'
import { noticed, unannounced } from '../../bench/in-place/judge.ts'
import { observe } from '../../bench/in-place/observe.ts'
import { show } from '../../bench/in-place/show.ts'
import { duration } from '../../src/base/duration.ts'
import { exitCodes } from '../../src/base/errors.ts'
import { yamlText } from '../../src/base/yaml-text.ts'
import { type Lab, power } from '../../src/lab/lab.ts'
import type { Operator } from './support/default-k3s/operator.ts'
import { acceptLostQuorum, editInventory } from './support/edit-inventory.ts'
import { avoidIpBlockFault } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'
import { everyNodeReady } from './support/nodes-ready.ts'
import { leaveThreeServers, threeServers } from './support/three-servers.ts'
import { traces } from './support/traces.ts'

const values = {
  kubeProxyReplacement: true,
  k8sServiceHost: '127.0.0.1',
  k8sServicePort: 6444,
  bpf: { masquerade: true },
  routingMode: 'native',
  autoDirectNodeRoutes: true,
  ipv4NativeRoutingCIDR: '10.42.0.0/16',
  clustermesh: { policyDefaultLocalCluster: false },
  envoy: { enabled: false },
  l7Proxy: false,
  operator: { replicas: 1 },
}
const all = ['s1', 's2', 's3', 'a1']
const polling = { interval: 2_000, timeout: 300_000 }
let lab: Lab
let operator: Operator
let fromMoveMs: number

/** No test makes s2 sick. */
const kubectl = (words: string): Promise<string> => onNode(lab, 's2', `k3s kubectl ${words}`)

beforeAll(async () => {
  ;({ lab, operator } = await threeServers())
  avoidIpBlockFault({ ...lab, inventoryFile: operator.inventoryFile })
  writeFileSync(join(operator.home, 'cilium-values.yaml'), yamlText(values))
  await addProbedPods(lab)
})
afterAll(leaveThreeServers)

async function expectNothingLeft(): Promise<void> {
  const files =
    'ls -d /var/lib/cni-migrate/* /etc/rancher/k3s/config.yaml.d/*cni-migrate* /etc/cni/net.d/*cilium* 2>/dev/null || :'
  for (const node of all) expect(`${await traces(lab, node)}${await onNode(lab, node, files)}`, node).toBe('')
  expect(await kubectl('get nodes --no-headers')).not.toMatch(/NotReady|SchedulingDisabled/)
  expect(await kubectl('get configmaps,daemonsets,deployments,leases -A -o name')).not.toMatch(/cilium|cni-migrate/)
}

test('from the end of the move, nobody notices the rollback', async () => {
  await operator.must('run', '--yes')
  const figures = await observe(lab, () => operator.must('rollback', '--yes'))
  console.log(show(figures))
  fromMoveMs = figures.tookMs
  expect(noticed(figures)).toEqual([])
})

test("from a later run's values, with all agents crashing, it interrupts only what it announces, and takes at most 1.5 times as long", async () => {
  await operator.must('run', '--yes')
  editInventory(operator, (inventory) => inventory.setIn(['cilium', 'valuesFile'], './cilium-values.yaml'))
  await operator.must('run', '--yes')

  // Their eBPF programs keep carrying the running pods. No new pod starts, which the probe must not wait for.
  const crash = { spec: { template: { spec: { containers: [{ name: 'cilium-agent', command: ['false'] }] } } } }
  let said = ''
  let tookMs = 0
  const figures = await observe(
    lab,
    async () => {
      await kubectl(`-n kube-system patch daemonset cilium -p '${JSON.stringify(crash)}'`)
      await kubectl('-n kube-system delete pods -l k8s-app=cilium')
      const crashing = async () =>
        (await kubectl('-n kube-system get pods -l k8s-app=cilium --no-headers')).match(/CrashLoopBackOff|Error/g)
          ?.length
      await expect.poll(crashing, polling).toBe(all.length)
      const beganMs = Date.now()
      said = await operator.must('rollback', '--to', 'flannel', '--yes')
      tookMs = Date.now() - beganMs
    },
    { mayNewPodsWait: () => said === '' },
  )
  console.log(`${said}\n${show(figures)}\nIt took ${duration(tookMs)}, against ${duration(fromMoveMs)} from the move`)
  expect(unannounced(figures, said.slice(0, said.indexOf('resuming run')), () => false)).toEqual([])
  await expectNothingLeft()
  expect(tookMs).toBeLessThanOrEqual(1.5 * fromMoveMs)
})

test('a server misses the rollback and returns, and another machine finishes it', async () => {
  // One stage is enough to give that server flags which the move alone does not set.
  await operator.ends(exitCodes.stopped, ['run', '--yes', '--until', 'services'])
  await power(lab.name, 's1', 'off')
  acceptLostQuorum(operator)
  expect(await operator.ends(exitCodes.stopped, ['rollback', '--yes'])).toContain('Cordoned s1')
  await power(lab.name, 's1', 'on')
  await expect.poll(() => onNode(lab, 's1', 'systemctl is-active k3s || :'), polling).toBe('active\n')

  renameSync(join(operator.home, '.migrate'), join(operator.home, `lost-${Date.now()}`))
  const said = await operator.must('rollback', '--yes')
  console.log(said)
  expect(said).toMatch(/This machine takes over.*Uncordoned s1/s)
  await everyNodeReady(lab, 's2')
  await expectNothingLeft()
})
