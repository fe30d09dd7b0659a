/** The verdict with ordinary Helm values, on three servers. The tests go in order. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { applyAndWait } from '../../bench/in-place/workload.ts'
import { exitCodes } from '../../src/base/errors.ts'
import { mustRun } from '../../src/base/program.ts'
import { yamlText } from '../../src/base/yaml-text.ts'
import type { Lab } from '../../src/lab/lab.ts'
import { namespaceOf } from '../../src/lab/layout.ts'
import { app, daemonSet, deployment, namespace, policy, server, toDns } from '../../src/lab/scenarios/manifests.ts'
import type { Operator } from './support/default-k3s/operator.ts'
import { accept, editInventory } from './support/edit-inventory.ts'
import { lanMachine, startLanMachine } from './support/lan-machine.ts'
import { busybox as image } from './support/own-images.ts'
import { leaveThreeServers, threeServers } from './support/three-servers.ts'

const values = {
  kubeProxyReplacement: true,
  k8sServiceHost: '127.0.0.1',
  k8sServicePort: 6444,
  routingMode: 'native',
  autoDirectNodeRoutes: true,
  // People copy this often. It contains the machine of the LAN, which then sees the pods' addresses.
  ipv4NativeRoutingCIDR: '10.0.0.0/8',
  bpf: { masquerade: true },
  l2announcements: { enabled: true },
  hubble: { enabled: true },
  envoy: { enabled: false },
  l7Proxy: false,
  operator: { replicas: 1 },
}
const newAddress = '192.168.77.240'
const flow = 'shop/backup -> 10.77.0.0/24:8080/tcp'

let lab: Lab
let operator: Operator
let lan: Awaited<ReturnType<typeof startLanMachine>>

function objects() {
  const named = (name: string) => ({ namespace: 'shop', name })
  const httpd = (name: string) => [server(name, { image, command: ['httpd', '-f', '-p', '8080'] })]
  const calls = `trap exit TERM; while :; do timeout 2 wget -q -O- ${lanMachine.address}:${lanMachine.port}; sleep 3; done`
  const ports = [{ port: 80, targetPort: 8080 }]
  return [
    namespace('shop'),
    deployment(named('web'), httpd('web'), { nodes: ['s2'] }),
    {
      apiVersion: 'v1',
      kind: 'Service',
      metadata: named('web'),
      spec: { type: 'LoadBalancer', selector: { app: 'web' }, ports },
    },
    deployment(named('backup'), [{ name: 'backup', image, command: ['sh', '-c', calls] }], { nodes: ['a1'] }),
    // When ServiceLB's pods are gone, some nodes have no other client.
    daemonSet(named('caged'), httpd('caged')),
    policy('shop', 'caged', { podSelector: app('caged'), policyTypes: ['Egress'], egress: [toDns] }),
  ]
}

beforeAll(async () => {
  ;({ lab, operator } = await threeServers())
  lan = await startLanMachine(lab)
  await applyAndWait(lab, objects())
  writeFileSync(join(operator.home, 'cilium-values.yaml'), yamlText(values))
  editInventory(operator, (inventory) => {
    inventory.setIn(['cilium', 'valuesFile'], './cilium-values.yaml')
    inventory.setIn(['cilium', 'loadBalancerPool'], `${newAddress}-192.168.77.250`)
    inventory.delete('flows')
  })
  // The owner believes that the LAN has a route to the pods.
  accept(operator, 'unmasqueraded:10.77.0.0/24', 'address-moves:shop/web')
  await operator.must('baseline', '--duration', '30s')
})
afterAll(async () => {
  lan?.stop()
  await leaveThreeServers()
})

const unwrapped = (text: string) => text.replaceAll(/\s+/g, ' ')
const verify = async (code: number) =>
  unwrapped(await operator.ends(code, ['verify', '--duration', '10s', '--verbose']))

test('the run stops in the stage that cuts a pod off from a machine of the LAN, and names the flow', async () => {
  const said = await operator.ends(exitCodes.blocked, ['run', '--yes'])
  const error = said.slice(said.lastIndexOf('error: '))
  console.log(error)
  expect(error).toContain(flow)
  expect(error).toMatch(/step: settings/)
  expect(await verify(exitCodes.worse)).toContain(flow)
  await operator.must('rollback', '--to', 'move', '--yes')
  expect(await verify(exitCodes.done)).not.toContain(flow)
})

test('if that machine is switched off in that stage, the run finishes, and a pool replaces ServiceLB', async () => {
  await operator.ends(exitCodes.stopped, ['resume', '--until', 'settings-values', '--yes'])
  await lan.switchOff()
  const said = await operator.must('resume', '--yes')
  const end = said.slice(said.search(/^(Broken|Warnings|Not known|Interrupted):$/m))
  console.log(end)
  expect(unwrapped(end)).toContain(`answer neither pods nor nodes: ${flow}`)
  expect(end).not.toMatch(/Broken|worked before and do/)
  const { findings } = JSON.parse((await operator.migrate(['verify', '--duration', '10s', '--json'])).stdout)
  expect(findings).toContainEqual(
    expect.objectContaining({
      id: 'addresses-moved',
      detail: expect.stringContaining(`shop/web has moved to ${newAddress}`),
    }),
  )
  expect(findings).toContainEqual(expect.objectContaining({ id: 'way-load-balancer', level: 'fine' }))
  console.log(await operator.must('verify', '--duration', '10s'))
})

test('verify fails while the new address is blocked', async () => {
  const nft = (command: string) => mustRun(['ip', 'netns', 'exec', namespaceOf(lab.name, 'operator'), 'nft', command])
  await nft(`table ip blocked { chain out { type filter hook postrouting priority 0; ip daddr ${newAddress} drop; }; }`)
  expect(await verify(exitCodes.worse)).toContain(`shop/web at ${newAddress}:80 (timeout from your machine)`)
  await nft('delete table ip blocked')
  await verify(exitCodes.done)
})

test('after the run, verify names the flow for as long as it is broken, and a rollback repairs it', async () => {
  await lan.switchOn()
  expect(await verify(exitCodes.worse)).toContain(flow)
  const said = await operator.must('rollback', '--yes')
  console.log(said.slice(-1_500))
  // Those of the run are named without "undoing".
  expect(said).not.toMatch(/longer than the plan announced/)
  await verify(exitCodes.done)
})
