import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { parseDocument } from 'yaml'
import { listPods } from '../../bench/in-place/api.ts'
import { namespaceOfPod } from '../../bench/in-place/places.ts'
import { applyAndWait } from '../../bench/in-place/workload.ts'
import { exitCodes } from '../../src/base/errors.ts'
import { mustRun, run } from '../../src/base/program.ts'
import { find, type Lab, list } from '../../src/lab/lab.ts'
import { app, cronJob, deployment, namespace, policy, server, service } from '../../src/lab/scenarios/manifests.ts'
import { frontDoors } from './support/default-k3s/front-door.ts'
import { type Operator, operatorOf } from './support/default-k3s/operator.ts'
import { freshLab, takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'

// Five things that work on flannel and not on Cilium, beside ordinary traffic. The tests go in order. REAL_LAB names a lab that stays.
const { REAL_LAB } = process.env
const name = REAL_LAB ?? 'real-flows'
const traffic = join(import.meta.dirname, '../cluster/flows/traffic.py')
const image = 'docker.io/rancher/mirrored-library-busybox:1.37.0'
const named = (name: string) => ({ namespace: 'flows', name })
const pods = new Map<string, { address: string; enter: string[] }>()
const servers = new AbortController()
let lab: Lab
let operator: Operator

function objects() {
  const web = (name: string, node: string) =>
    deployment(named(name), [server(name, { image, command: ['httpd', '-f', '-p', '8080'] })], { nodes: [node] })
  const ingress = [{ from: [{ ipBlock: { cidr: '10.42.0.0/16' } }] }]
  const command = [
    'sh',
    '-c',
    'for try in 1 2 3 4 5; do nc -z -w 1 vault 8080 && wget -q -O- vault:8080; sleep 1; done',
  ]
  return [
    namespace('flows'),
    ...['client', 'vpn', 'near'].map((name) => web(name, 'a1')),
    ...['far', 'vault'].map((name) => web(name, 's1')),
    service(named('vault'), [{ port: 8080, targetPort: 8080 }]),
    policy('flows', 'by-address', { podSelector: app('vault'), policyTypes: ['Ingress'], ingress }),
    cronJob({ ...named('backup'), schedule: '* * * * *' }, { image, command }),
  ]
}

beforeAll(async () => {
  const isThere = REAL_LAB !== undefined && list().some((one) => one.name === name && one.complete)
  const shape = { name, servers: 1, agents: 1, disabled: ['traefik', 'metrics-server'] }
  lab = isThere ? find(name) : await freshLab({ ...shape, twin: await frontDoors(), say: console.log })
  await applyAndWait(lab, objects())
  for (const pod of (await listPods(lab)).items.filter((one) => one.namespace === 'flows' && one.app !== 'backup'))
    pods.set(pod.app, { address: pod.address, enter: ['nsenter', `--net=${namespaceOfPod(lab.name, pod)}`, '--'] })
  for (const [program, ...enter] of ['near', 'far', 'vault'].map((name) => pods.get(name).enter)) {
    const child = spawn(program, [...enter, 'python3', traffic, 'serve'])
    servers.signal.addEventListener('abort', () => child.stdin.end())
    await once(child.stdout, 'data')
  }
  await mustRun([...pods.get('vpn').enter, 'ip', 'address', 'replace', '10.8.0.77/32', 'dev', 'lo'])
  await onNode(lab, 'a1', `ip route replace 10.8.0.0/24 via ${pods.get('vpn').address}`)
  operator = await operatorOf(lab)
  // Cilium up to 1.19.4 needs this beside a policy with an ipBlock (CVE-2026-56743).
  const values = { clustermesh: { policyDefaultLocalCluster: false } }
  if (!operator.hasInventory()) await operator.init({ podCidr: 'keep', values })
})
afterAll(async () => {
  servers.abort()
  if (REAL_LAB === undefined) await takeDown(name)
})

/** Sends each kind of traffic once. @returns the kinds that were answered */
async function working(): Promise<string[]> {
  const at = (name: string) => pods.get(name).address
  const kinds = {
    ordinary: ['client', 'tcp', at('far'), '7000'],
    multicast: ['client', 'group', '239.1.2.3', '7001'],
    routed: ['vpn', 'tcp', at('near'), '7000', '10.8.0.77'],
    esp: ['client', 'esp', at('far')],
    'by address': ['client', 'tcp', at('vault'), '7000'],
  }
  const tried = Object.entries(kinds).map(async ([kind, [from, ...words]]) =>
    (await run([...pods.get(from).enter, 'python3', traffic, ...words])).code === 0 ? [kind] : [],
  )
  return (await Promise.all(tried)).flat()
}

const lost = [
  'flows/client -> 239.1.2.3:7001/udp',
  '10.8.0.0/24 -> flows/near:7000/tcp',
  'flows/client -> flows/far/esp',
  'flows/client -> flows/vault:7000/tcp',
  'flows/backup -> flows/vault:8080/tcp',
]

async function blocked(): Promise<string[]> {
  const { findings } = JSON.parse((await operator.migrate(['preflight', '--json'])).stdout)
  return findings
    .filter(({ id, level }) => id === 'flows-kept' && level === 'blocks')
    .map(({ detail }) => detail.replace(/ (\(Service|would stop).*/, ''))
}

test('the plan names all five, also from what the nodes record after the baseline, and nothing else', async () => {
  console.log(await operator.must('baseline', '--duration', '15s', '--flows-for', '1h'))
  expect(await working()).toHaveLength(5)
  await expect
    .poll(async () => (await blocked()).toSorted(), { timeout: 180_000, interval: 20_000 })
    .toEqual(lost.toSorted())
  console.log(await operator.ends(exitCodes.blocked, ['plan']))
})

test('accepted, they block no more. The one with a remedy in the values goes on working, and the others stop', async () => {
  const file = join(operator.home, 'inventory.yaml')
  const inventory = parseDocument(readFileSync(file, 'utf8'))
  inventory.set('flows', { accept: lost.filter((flow) => !flow.endsWith('esp')) })
  inventory.setIn(['cilium', 'values', 'extraConfig', 'enable-extended-ip-protocols'], 'true')
  writeFileSync(file, inventory.toString())
  await operator.must('run', '--yes')
  expect(await working()).toEqual(['ordinary', 'esp'])
})
