/** Helm values that pre-flight lets pass, and that break a node. On a server and an agent. The tests go in order. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { applyAndWait } from '../../bench/in-place/workload.ts'
import { exitCodes } from '../../src/base/errors.ts'
import { yamlText } from '../../src/base/yaml-text.ts'
import type { Lab } from '../../src/lab/lab.ts'
import { daemonSet, deployment, namespace, server, service } from '../../src/lab/scenarios/manifests.ts'
import { type Operator, operatorOf } from './support/default-k3s/operator.ts'
import { editInventory } from './support/edit-inventory.ts'
import { freshLab, takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'
import { lanMachine, startLanMachine } from './support/lan-machine.ts'
import { busybox as image } from './support/own-images.ts'

const name = 'real-values'
const plain = { envoy: { enabled: false }, hubble: { enabled: false }, l7Proxy: false, operator: { replicas: 1 } }

let lab: Lab
let operator: Operator
let lan: Awaited<ReturnType<typeof startLanMachine>>

function objects() {
  const named = (name: string) => ({ namespace: 'shop', name })
  const calls = `trap exit TERM; while :; do timeout 2 wget -q -O- ${lanMachine.address}:${lanMachine.port}; sleep 3; done`
  return [
    namespace('shop'),
    daemonSet(named('web'), [server('web', { image, command: ['httpd', '-f', '-p', '8080'] })]),
    service(named('web'), [{ port: 80, targetPort: 8080 }]),
    deployment(named('backup'), [{ name: 'backup', image, command: ['sh', '-c', calls] }], { nodes: ['a1'] }),
  ]
}

const write = (values: object) =>
  writeFileSync(join(operator.home, 'cilium-values.yaml'), yamlText({ ...plain, ...values }))
const kubectl = (line: string) => onNode(lab, 's1', `k3s kubectl -n kube-system ${line}`)
const unwrapped = (text: string) => text.replaceAll(/\s+/g, ' ')

async function agentOn(node: string) {
  const { items } = JSON.parse(
    await kubectl(`get pods -l k8s-app=cilium --field-selector spec.nodeName=${node} -o json`),
  )
  const [{ ready, restartCount }] = items[0].status.containerStatuses
  return { pods: items.map(({ metadata }) => metadata.uid), ready, restartCount }
}

/** Types the command, which must stop the run. The agent of s1 must be untouched, and that of a1 ready. @returns the error */
async function stopsOnOneNode(code: number, command: string): Promise<string> {
  const before = await agentOn('s1')
  const said = await operator.ends(code, [command, '--yes'])
  const error = said.slice(said.lastIndexOf('error: '))
  console.log(error)
  expect(await agentOn('s1')).toEqual({ ...before, ready: true })
  expect(await agentOn('a1')).toMatchObject({ ready: true })
  expect(unwrapped(error)).toContain('Only a1 got these values. It has the former ones again, and the traffic works')
  expect(error).toContain('next: Correct your values, and run: migrate run')
  return unwrapped(error)
}

async function finishesWith(values: object): Promise<void> {
  write(values)
  await operator.must('run', '--yes')
  expect(await operator.must('plan')).toContain('Nothing to do')
}

beforeAll(async () => {
  const twin = { summary: 'no pods', minNodes: 2, workload: () => ({ pods: 0, objects: [namespace('empty')] }) }
  const disabled = ['traefik', 'metrics-server', 'local-storage'] as const
  lab = await freshLab({ name, servers: 1, agents: 1, disabled, twin, say: console.log })
  operator = await operatorOf(lab)
  await operator.init({ podCidr: 'keep', valuesFile: './cilium-values.yaml' })
  editInventory(operator, (inventory) => inventory.delete('flows'))
  lan = await startLanMachine(lab)
  await applyAndWait(lab, objects())
  write({})
  await operator.must('baseline', '--duration', '20s')
})
afterAll(async () => {
  lan?.stop()
  await takeDown(name)
})

test('values that cut pods off from the LAN reach one node, and corrected ones finish the run', async () => {
  // The nodes have no such interface.
  write({ egressMasqueradeInterfaces: 'ens18' })
  await operator.ends(exitCodes.stopped, ['run', '--until', 'unproved-values', '--yes'])
  const error = await stopsOnOneNode(exitCodes.blocked, 'resume')
  expect(error).toContain('shop/backup -> 10.77.0.0/24:8080/tcp')
  expect(error).toMatch(/The stage unproved changes these Helm values: .*egressMasqueradeInterfaces/)
  await operator.must('verify', '--duration', '10s')
  await finishesWith({})
})

test('values that crash the agent reach one node', async () => {
  write({ extraArgs: ['--allow-localhost=sometimes'] })
  expect(await stopsOnOneNode(exitCodes.failed, 'run')).toMatch(/can't start.*allow-localhost.*Helm values: extraArgs/)
})

test('values with a folder that the nodes lack reach one node, and corrected ones finish the run', async () => {
  const mounting = (hostPath: string) => ({
    extraHostPathMounts: [{ name: 'own', mountPath: '/own', hostPath, hostPathType: 'Directory', readOnly: true }],
  })
  write(mounting('/opt/missing'))
  expect(await stopsOnOneNode(exitCodes.failed, 'run')).toContain('/opt/missing is not a directory')
  await finishesWith(mounting('/opt'))
})

test('IPsec without its Secret is blocked, also if the Secret is deleted in the run', async () => {
  write({ encryption: { enabled: true } })
  expect(unwrapped(await operator.ends(exitCodes.blocked, ['plan']))).toContain(
    'cilium-ipsec-keys, which does not exist',
  )
  const createSecret = () => kubectl('create secret generic cilium-ipsec-keys --from-literal=keys=none')
  await createSecret()
  await operator.ends(exitCodes.stopped, ['run', '--until', 'quiet', '--yes'])
  await kubectl('delete secret cilium-ipsec-keys')
  const before = [await agentOn('s1'), await agentOn('a1')]
  const said = await operator.ends(exitCodes.blocked, ['resume', '--yes'])
  expect(unwrapped(said.slice(said.lastIndexOf('error: ')))).toContain('cilium-ipsec-keys, which does not exist')
  expect([await agentOn('s1'), await agentOn('a1')]).toEqual(before)

  // IPsec needs all agents at once, and no check reads a Secret's contents.
  await createSecret()
  expect(await stopsOnOneNode(exitCodes.failed, 'resume')).toContain("can't start")
})
