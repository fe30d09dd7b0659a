import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { applyAndWait } from '../../bench/in-place/workload.ts'
import { exitCodes } from '../../src/base/errors.ts'
import type { Lab } from '../../src/lab/lab.ts'
import {
  app,
  cronJob,
  deployment,
  namespace,
  policy,
  server,
  service,
  toDns,
} from '../../src/lab/scenarios/manifests.ts'
import { frontDoors } from './support/default-k3s/front-door.ts'
import { type Operator, operatorOf } from './support/default-k3s/operator.ts'
import { kubectl } from './support/default-k3s/ways.ts'
import { editInventory } from './support/edit-inventory.ts'
import { freshLab, takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'
import { busybox as image } from './support/own-images.ts'

// Ordinary traffic of pods that come and go, and no baseline. The tests go in order. REAL_TRIAL: how long the trial lasts.
const { REAL_TRIAL = '30m' } = process.env
const name = 'real-quiet'
const named = (name: string) => ({ namespace: 'shop', name })
const visits = (...hosts: string[]) => hosts.map((host) => `timeout 2 wget -q -O- ${host}:8080; `).join('')
const loop = (body: string) => ['sh', '-c', `trap exit TERM; while :; do ${body}sleep 1; done`]
const webServer = ['sh', '-c', 'trap exit TERM; httpd -f -p 8080 & wait']
const readinessProbe = { tcpSocket: { port: 8080 }, periodSeconds: 2 }
let lab: Lab
let operator: Operator

const objects = () => [
  namespace('shop'),
  ...['web', 'db'].flatMap((name) => [
    deployment({ ...named(name), replicas: 2 }, [{ ...server(name, { image, command: webServer }), readinessProbe }]),
    service(named(name), [{ port: 8080, targetPort: 8080 }]),
  ]),
  // It is refused at db, on both networks.
  deployment(named('visitor'), [{ name: 'visitor', image, command: loop(visits('web', 'db')) }]),
  deployment(named('worker'), [{ name: 'worker', image, command: loop(visits('db')) }]),
  cronJob({ ...named('backup'), schedule: '* * * * *' }, { image, command: ['sh', '-c', `${visits('db', 'db')}true`] }),
  policy('shop', 'db', {
    podSelector: app('db'),
    policyTypes: ['Ingress'],
    ingress: [{ from: [{ podSelector: app('worker') }, { podSelector: app('backup') }] }],
  }),
  policy('shop', 'worker', {
    podSelector: app('worker'),
    policyTypes: ['Egress'],
    egress: [toDns, { to: [{ podSelector: app('db') }] }],
  }),
]

const lost = 'shop/auditor -> shop/vault:8080/tcp'
const accept = (flows: string[]) => editInventory(operator, (inventory) => inventory.set('flows', { accept: flows }))

/** An ipBlock allows it, so Cilium drops it. Without a Service or a declared port, no probe of migrate tries it. */
async function addLostFlow(): Promise<void> {
  const ingress = [{ from: [{ ipBlock: { cidr: '10.42.0.0/16' } }] }]
  await applyAndWait(lab, [
    deployment(named('vault'), [{ name: 'vault', image, command: webServer }]),
    policy('shop', 'vault', { podSelector: app('vault'), policyTypes: ['Ingress'], ingress }),
  ])
  const address = await kubectl(lab, "-n shop get pods -l app=vault -o 'jsonpath={..podIP}'")
  await applyAndWait(lab, [deployment(named('auditor'), [{ name: 'auditor', image, command: loop(visits(address)) }])])
}

beforeAll(async () => {
  const shape = { name, servers: 1, agents: 1, disabled: ['traefik', 'metrics-server'] }
  lab = await freshLab({ ...shape, twin: await frontDoors(), say: console.log })
  await applyAndWait(lab, objects())
  await addLostFlow()
  operator = await operatorOf(lab)
  writeFileSync(join(operator.home, 'values.yaml'), 'envoy: { enabled: false }\nhubble: { enabled: true }\n')
  const values = { clustermesh: { policyDefaultLocalCluster: false }, policyCIDRMatchMode: [] }
  await operator.init({ podCidr: 'keep', values, valuesFile: 'values.yaml' })
  editInventory(operator, (inventory) => inventory.set('accept', ['policy-closes:shop/vault']))
  accept([lost])
})
afterAll(() => takeDown(name))

const verified = async () => JSON.parse((await operator.migrate(['verify', '--json'])).stdout)

test('clients and servers that come and go give no finding', async () => {
  await operator.ends(exitCodes.stopped, ['run', '--until', 'trial', '--yes'])
  const stop = new AbortController()
  let replaced = 0
  const churn = (async () => {
    while (!stop.signal.aborted) {
      const one = ['visitor', 'web', 'worker', 'db'][replaced++ % 4]
      await kubectl(lab, `-n shop rollout restart deployment ${one}`)
      await kubectl(lab, `-n shop rollout status deployment ${one}`)
      await sleep(10_000)
    }
  })()
  const stay = ['resume', '--trial-for', REAL_TRIAL, '--until', 'trial', '--yes', '--json']
  const said = await operator.ends(exitCodes.stopped, stay).finally(() => stop.abort())
  await churn
  const readings = said.split('\n').flatMap((line) => (line.includes('"kind":"trial"') ? JSON.parse(line).flows : []))
  const flows = readings.flatMap((reading) => reading.flows)
  console.log(`${replaced} rollouts. Left out: ${readings.at(-1).leftOut}`, await operator.must('status'))
  // `just-dropped` is what a run waits out.
  const dropped = flows.filter(({ state }) => ['dropped', 'partly-dropped', 'new-drop'].includes(state))
  expect(dropped.filter(({ name }) => name !== lost)).toEqual([])
  expect(dropped).toContainEqual(expect.objectContaining({ name: lost, state: 'dropped', accepted: true }))
  expect(readings.at(-1).leftOut).toEqual([])
  expect(flows).toContainEqual(expect.objectContaining({ name: 'shop/worker -> shop/db:8080/tcp', state: 'works' }))
  expect(replaced).toBeGreaterThan(3)
})

test('a pod that restarts is named beside its flows', async () => {
  await kubectl(lab, '-n shop exec deployment/worker -- kill 1')
  const unwell = async () => (await verified()).flows.flows.find(({ client }) => client === 'shop/worker').unwell
  await expect.poll(unwell, { interval: 1_000 }).toEqual([expect.stringMatching(/^worker-\S+ has restarted$/)])
})

test('a later stage ends with the same judgement, and the run leaves no watcher', async () => {
  await operator.ends(exitCodes.stopped, ['resume', '--until', 'move', '--yes'])
  const closed = policy('shop', 'web', { podSelector: app('web'), policyTypes: ['Ingress'] })
  await applyAndWait(lab, [closed])
  const state = (flow: string) => async () => (await verified()).flows.flows.find(({ name }) => name === flow).state
  const forbidden = 'shop/visitor -> shop/web:8080/tcp'
  await expect.poll(state(forbidden), { interval: 1_000 }).toBe('dropped')
  accept([])
  expect(await operator.ends(exitCodes.blocked, ['resume', '--yes'])).toContain(`${lost} is dropped: Policy denied`)
  await kubectl(lab, '-n shop delete networkpolicy vault')
  await expect.poll(state(lost), { interval: 1_000 }).toBe('works')
  // What the owner has forbidden meanwhile does not block.
  expect(await operator.must('resume', '--yes')).toContain(`warning: ${forbidden} is dropped: Policy denied`)
  for (const { name } of lab.nodes)
    expect(
      await onNode(lab, name, 'find /run /etc/systemd/system /var/lib -maxdepth 2 -path "*cni-migrate*"'),
    ).not.toContain('drops')
})
