import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { listPods } from '../../bench/in-place/api.ts'
import { namespaceOfPod } from '../../bench/in-place/places.ts'
import { applyAndWait } from '../../bench/in-place/workload.ts'
import { exitCodes } from '../../src/base/errors.ts'
import { mustRun, run } from '../../src/base/program.ts'
import { find, type Lab, list } from '../../src/lab/lab.ts'
import {
  app,
  cronJob,
  deployment,
  namespace,
  policy,
  server,
  service,
  tcpPort,
} from '../../src/lab/scenarios/manifests.ts'
import { frontDoors } from './support/default-k3s/front-door.ts'
import { type Operator, operatorOf } from './support/default-k3s/operator.ts'
import { editInventory } from './support/edit-inventory.ts'
import { freshLab, takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'
import { busybox as image } from './support/own-images.ts'

// Six things that work on flannel and not on Cilium, beside ordinary traffic. The tests go in order.
// REAL_LAB names a lab that stays.
const { REAL_LAB } = process.env
const name = REAL_LAB ?? 'real-flows'
const traffic = join(import.meta.dirname, '../traffic/flows/traffic.py')
const named = (name: string) => ({ namespace: 'flows', name })
const pods = new Map<string, { address: string; enter: string[] }>()
const servers = new AbortController()
let lab: Lab
let operator: Operator

function objects() {
  const web = (name: string, node: string) =>
    deployment(named(name), [server(name, { image, command: ['httpd', '-f', '-p', '8080'] })], { nodes: [node] })
  const ingress = [{ from: [{ ipBlock: { cidr: '10.42.0.0/16' } }] }]
  const visits = 'trap exit TERM; while :; do timeout 2 wget -q -O- far:8080; sleep 1; done'
  const egress = [{ to: [{ ipBlock: { cidr: `${lab.nodes[0].address}/32` } }], ports: [tcpPort(6443)] }]
  const command = ['sh', '-c', 'for try in 1 2 3 4 5; do timeout 2 wget -q -O- vault:8080; sleep 1; done']
  return [
    namespace('flows'),
    ...['client', 'vpn', 'near', 'operator'].map((name) => web(name, 'a1')),
    ...['far', 'vault'].map((name) => web(name, 's1')),
    ...['far', 'vault'].map((name) => service(named(name), [{ port: 8080, targetPort: 8080 }])),
    deployment(named('visitor'), [{ name: 'visitor', image, command: ['sh', '-c', visits] }]),
    policy('flows', 'by-label', {
      podSelector: app('far'),
      policyTypes: ['Ingress'],
      ingress: [{ from: [{ podSelector: {} }] }],
    }),
    policy('flows', 'by-address', { podSelector: app('vault'), policyTypes: ['Ingress'], ingress }),
    policy('flows', 'to-the-api', { podSelector: app('operator'), policyTypes: ['Egress'], egress }),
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
  await onNode(lab, 'a1', `ip route replace 10.8.0.0/24 via ${pods.get('vpn').address} dev cni0 onlink`)
  operator = await operatorOf(lab)
  // Cilium up to 1.19.4 needs this beside a policy with an ipBlock (CVE-2026-56743).
  const values = { clustermesh: { policyDefaultLocalCluster: false }, policyCIDRMatchMode: [] }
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
    api: ['operator', 'connect', '10.43.0.1', '443'],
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
  'flows/operator -> nodes:6443/tcp',
  'flows/backup -> flows/vault:8080/tcp',
]

async function blocked(): Promise<string[]> {
  const { findings } = JSON.parse((await operator.migrate(['preflight', '--json'])).stdout)
  return findings
    .filter(({ id, level }) => id === 'flows-kept' && level === 'blocks')
    .map(({ detail }) => detail.replace(/ (\(Service|would stop).*/, ''))
}

test('the plan names all six, also from what the nodes record after the baseline, and nothing else', async () => {
  console.log(await operator.must('baseline', '--duration', '15s', '--flows-for', '1h'))
  expect(await working()).toHaveLength(6)
  await expect.poll(async () => (await blocked()).toSorted(), { interval: 20_000 }).toEqual(lost.toSorted())
  console.log(await operator.ends(exitCodes.blocked, ['plan']))
})

/** With the policies whose ipBlocks this Cilium does not match. */
async function accept(flows: string[]): Promise<void> {
  const { findings } = JSON.parse((await operator.migrate(['preflight', '--json'])).stdout)
  const policies = findings.flatMap(({ id, accept = [] }) => (id === 'policies-same' ? accept : []))
  editInventory(operator, (inventory) => inventory.set('accept', [...flows, ...policies]))
}

async function verified(): Promise<{ name: string; state: string }[]> {
  return JSON.parse((await operator.migrate(['verify', '--duration', '5s', '--json'])).stdout).flows.flows
}
const dropped = (flows) => flows.flatMap(({ name, state }) => (state.includes('drop') ? name : [])).toSorted()

test('accepted unread, they block no run, and verify names all six in the trial', async () => {
  await accept(lost)
  await operator.ends(exitCodes.stopped, [operator.newestRun() ? 'resume' : 'run', '--until', 'trial', '--yes'])
  const sentMs = Date.now()
  expect(await working()).toEqual(['ordinary'])
  const namedMs = new Map<string, number>()
  const named = async () => {
    for (const flow of dropped(await verified())) if (!namedMs.has(flow)) namedMs.set(flow, Date.now())
    return [...namedMs.keys()]
  }
  await expect.poll(named, { interval: 1_000 }).toEqual(expect.arrayContaining(lost))
  // The CronJob sends its next packet at the full minute.
  const packetMs = (flow: string) => (flow.includes('backup') ? Math.ceil(sentMs / 60_000) * 60_000 : sentMs)
  const afterS = lost.map((flow) => Math.round((namedMs.get(flow) - packetMs(flow)) / 1000))
  console.log(`Named after ${afterS} s`)
  expect(Math.max(...afterS)).toBeLessThanOrEqual(60)
  // The ipBlock may also stall the API server's open connection, until it reconnects: docs/traffic.md
  expect([...namedMs.keys()].filter((flow) => !lost.includes(flow) && !flow.includes('web/extension'))).toEqual([])
  expect(await verified()).toContainEqual(
    expect.objectContaining({ name: 'flows/client -> flows/far:7000/tcp', state: 'works' }),
  )
  console.log((await operator.migrate(['verify', '--duration', '5s'])).said, await operator.must('status'))
  await operator.must('report')
})

test('one that is no longer accepted blocks the commit, and an unattended run switches back', async () => {
  const open = 'flows/client -> flows/vault:7000/tcp'
  await accept(lost.filter((flow) => flow !== open))
  expect(await operator.ends(exitCodes.blocked, ['resume', '--yes'])).toContain(`${open} is dropped: Policy denied`)
  const said = await operator.ends(exitCodes.worse, ['resume', '--trial-for', '1h', '--yes'])
  console.log(said)
  expect(said).toMatch(/switched back to flannel.*flows\/vault:7000\/tcp is dropped/s)
  // Cilium's masquerading stays until a whole rollback, and misleads the answers to multicast.
  expect(await working()).toEqual(['ordinary', 'routed', 'esp', 'api', 'by address'])
})

test('verify says what a baseline without flows lacks', async () => {
  const folder = join(operator.home, '.migrate/home-cluster/baselines')
  const [first] = readdirSync(folder).sort()
  const { flows: _, ...earlier } = JSON.parse(readFileSync(join(folder, first), 'utf8'))
  writeFileSync(join(operator.home, 'earlier.json'), JSON.stringify(earlier))
  const { said } = await operator.migrate([
    'verify',
    '--duration',
    '5s',
    '--baseline',
    join(operator.home, 'earlier.json'),
  ])
  expect(said.replaceAll(/\s+/g, ' ')).toContain('the baseline has no flows')
})
