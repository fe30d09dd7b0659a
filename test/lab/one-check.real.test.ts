/** The check before the commit, and after a stage's first node. On three servers. The tests go in order. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { applyAndWait } from '../../bench/in-place/workload.ts'
import { exitCodes } from '../../src/base/errors.ts'
import { yamlText } from '../../src/base/yaml-text.ts'
import type { Lab } from '../../src/lab/lab.ts'
import { app, daemonSet, deployment, namespace, policy, server } from '../../src/lab/scenarios/manifests.ts'
import { cutOffSeconds } from './support/cut-off.ts'
import type { Operator } from './support/default-k3s/operator.ts'
import { editInventory } from './support/edit-inventory.ts'
import { onNode } from './support/lab-access.ts'
import { busybox as image } from './support/own-images.ts'
import { leaveThreeServers, threeServers } from './support/three-servers.ts'

const plain = { envoy: { enabled: false }, hubble: { enabled: false }, l7Proxy: false, operator: { replicas: 1 } }
const servers = ['s1', 's2', 's3']

let lab: Lab
let operator: Operator

function objects() {
  const named = (name: string) => ({ namespace: 'shop', name })
  const httpd = (name: string) => [server(name, { image, command: ['httpd', '-f', '-p', '8080'] })]
  const nodePort = (name: string) => ({
    apiVersion: 'v1',
    kind: 'Service',
    metadata: named(name),
    spec: { type: 'NodePort', selector: { app: name }, ports: [{ port: 80, targetPort: 8080 }] },
  })
  return [
    namespace('shop'),
    // No pod of s1 may be reached, so only a ping can carry large packets there.
    deployment(named('web'), httpd('web'), { nodes: ['s2'] }),
    deployment(named('far'), httpd('far'), { nodes: ['a1'] }),
    nodePort('web'),
    daemonSet(named('closed'), httpd('closed')),
    nodePort('closed'),
    policy('shop', 'closed', { podSelector: app('closed'), policyTypes: ['Ingress'] }),
  ]
}

const unwrapped = (text: string) => text.replaceAll(/\s+/g, ' ')
const errorOf = (said: string) => said.slice(said.lastIndexOf('error: '))
const kubectl = (line: string) => onNode(lab, 's1', `k3s kubectl ${line}`)
const write = (values: object) =>
  writeFileSync(join(operator.home, 'cilium-values.yaml'), yamlText({ ...plain, ...values }))

beforeAll(async () => {
  ;({ lab, operator } = await threeServers())
  await applyAndWait(lab, objects())
  // The move applies these, so that a later run has only its bad value to apply.
  editInventory(operator, (inventory) => inventory.setIn(['cilium', 'valuesFile'], './cilium-values.yaml'))
  write({})
  await operator.must('baseline', '--duration', '15s')
  await operator.ends(exitCodes.stopped, ['run', '--until', 'trial-holds', '--yes'])
})
afterAll(leaveThreeServers)

const rule = (verb: string) => onNode(lab, 's2', `iptables ${verb} INPUT -s 192.168.77.13 -p udp --dport 8473 -j DROP`)

test("with the tunnel's port closed in one direction, the commit does not begin, and says why", async () => {
  await rule('-I')
  const verified = await operator.ends(exitCodes.worse, ['verify', '--duration', '10s'])
  console.log(verified)
  expect(/migrate [\w -]+/.exec(verified.slice(verified.indexOf('WORSE')))[0]).toBe(
    'migrate rollback --to before-switch',
  )
  const said = await operator.ends(exitCodes.blocked, ['resume', '--yes'])
  const error = errorOf(said)
  console.log(error)
  expect(error.match(/Found: .*/g)).toEqual([expect.stringMatching(/UDP port 8473.* closed from s3 to s2\./)])
  expect(error).toContain('Nothing was committed')
  expect(said).not.toContain('to stay on Cilium')
})

test('without the rule, the move ends, and nothing is not known', async () => {
  await rule('-D')
  const said = await operator.must('resume', '--yes')
  console.log(said.slice(said.indexOf('connectivity-kept')))
  expect(said).toContain('the run is finished')
  expect(said).not.toMatch(/not known/i)
  for (const node of [...servers, 'a1'])
    expect(await onNode(lab, node, 'ls -d /run/cni-migrate-* 2>/dev/null; true')).not.toMatch(/-[0-9a-f]{12}$/m)
})

const agentsOfServers = async () =>
  (await kubectl('-n kube-system get pods -l k8s-app=cilium -o wide --no-headers'))
    .split('\n')
    .filter((line) => servers.some((name) => line.includes(` ${name} `)))
    .map((line) => line.split(' ')[0])

const missingPlugin = JSON.stringify({
  cniVersion: '0.3.1',
  name: 'cilium',
  plugins: [{ type: 'cilium-cni' }, { type: 'missing' }],
})

test.each([
  ['daemon.runPath', { daemon: { runPath: '/var/run/cilium2' } }, 'The pods of a1 are cut off'],
  ['a plugin that no node has', { cni: { configMap: 'own-cni' } }, 'a new pod on a1 gets no network'],
])('%s reaches one node, which recovers by itself', async (name, values, found) => {
  await kubectl(
    `-n kube-system create configmap own-cni --from-literal=cni-config='${missingPlugin}' --dry-run=client -o yaml | k3s kubectl apply -f -`,
  )
  write(values)
  const before = await agentsOfServers()
  const far = await kubectl('-n shop get pods -l app=far -o jsonpath={.items[0].status.podIP}')
  const seconds = await cutOffSeconds(lab, 's2', far, async () => {
    const error = errorOf(await operator.ends(exitCodes.blocked, ['run', '--yes']))
    console.log(error)
    expect(error.match(/Found: .*/g)).toEqual([expect.stringContaining(found)])
    expect(unwrapped(error)).toContain('Only a1 got these values. It has the former ones again')
  })
  console.log(`${name}: the pods of a1 were cut off for ${seconds} s`)
  expect(await agentsOfServers()).toEqual(before)
  await operator.must('verify', '--duration', '10s')
})

test('audit mode reaches no node, until the owner accepts that policies go off', async () => {
  write({ policyAuditMode: true })
  expect(await operator.ends(exitCodes.blocked, ['run', '--yes'])).toContain('policies-off')
  editInventory(operator, (inventory) => inventory.set('accept', [...(inventory.toJS().accept ?? []), 'policies-off']))
  await operator.must('run', '--yes')
  expect(await kubectl('-n kube-system get configmap cilium-config -o yaml')).toContain('policy-audit-mode: "true"')
})
