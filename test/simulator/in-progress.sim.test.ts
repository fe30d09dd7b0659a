import { expect, test } from 'vitest'
import { parseUnit } from '../../src/cluster/k3s/unit.ts'
import type { Facts } from '../../src/model/facts/facts.ts'
import { clusterInProgress, inProgressReads, stillStarting } from '../../src/traffic/in-progress.ts'
import { inventoryOf } from './base.ts'
import { inPlace } from './campaign.ts'
import { makeCluster } from './cluster/make.ts'
import { readerOf } from './operator/context.ts'
import { Site } from './owner/site.ts'
import { Simulation } from './simulation.ts'

const scenario = { ...inPlace, servers: 1, agents: 1 }
const site = new Site(new Simulation(makeCluster(scenario, 1)), inventoryOf(scenario))
expect(await site.type('run --until trial')).toBeNull()
await site.simulation.idle(180_000)
const settled: Facts = await site.simulation.drive(() =>
  site.simulation.process('alice', (one) => readerOf(one, site.inventory).read(inProgressReads, 'all', null)),
)
const { askedMs } = settled.kube

function edited(edit: (facts: Facts) => unknown): Facts {
  const facts = structuredClone(settled)
  edit(facts)
  return facts
}
const agentOf = (facts: Facts) => facts.kube.cilium.agents.find(({ node }) => node === 'a1')
const silent = (facts: Facts) =>
  Object.assign(
    facts.kube.nodes.find(({ name }) => name === 'a1'),
    { heartbeatMs: askedMs - 60_000 },
  )
const stopped = { activeState: 'inactive', mainPid: 0 }
const justStarted = edited(({ nodes }) => Object.assign(nodes.a1.unit, { startedMs: askedMs - 30_000 }))
const compiling = edited(({ nodes }) =>
  nodes.a1.endpoints.push({ id: 9, pod: null, ready: false, opened: [], shut: [] }),
)

test.each([
  ['a kubelet that has not reported yet', edited(silent), /^K3s is coming back \(a1 sent its last heartbeat/],
  [
    'a node that boots',
    edited((facts) => [silent(facts), Object.assign(facts.nodes.a1.unit, stopped, { startedMs: undefined })]),
    /^K3s is coming back/,
  ],
  ['a K3s that has just started', justStarted, /^K3s has just started on a1$/],
  [
    'an agent that is not ready',
    edited((facts) => Object.assign(agentOf(facts), { ready: false })),
    /agent on a1 is starting/,
  ],
  ['an agent that compiles', compiling, /not applied yet to endpoint 9 on a1/],
])('%s is in progress', (_what, facts, said) => {
  expect(clusterInProgress(facts, inProgressReads)).toMatch(said)
})

test.each([
  ['a settled cluster', settled],
  ['a K3s that was stopped', edited((facts) => [silent(facts), Object.assign(facts.nodes.a1.unit, stopped)])],
  [
    'an agent that keeps crashing',
    edited((facts) =>
      Object.assign(agentOf(facts), { ready: false, restarts: 3, waiting: 'CrashLoopBackOff: back-off 40s' }),
    ),
  ],
])('%s is not', (_what, facts) => {
  expect(clusterInProgress(facts, inProgressReads)).toBeUndefined()
})

test("an earlier reading's endpoints are no reason to wait, nor is a K3s that has come back, in a stage", () => {
  expect([clusterInProgress(compiling, ['kube']), stillStarting(justStarted, inProgressReads)]).toEqual([
    undefined,
    undefined,
  ])
})

test.each([
  ['Sat 2027-01-09 17:55:23 UTC', Date.UTC(2027, 0, 9, 17, 55, 23)],
  ['', undefined],
  ['n/a', undefined],
])('systemd says that K3s became active at "%s"', (text, startedMs) => {
  const show = `ActiveEnterTimestamp=${text}\nExecStart={ path=/k3s ; argv[]=/k3s agent ; ignore_errors=no ; }\n`
  expect(parseUnit('k3s-agent.service', show, '').startedMs).toBe(startedMs)
})
