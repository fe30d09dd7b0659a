/** A stage and its undo bring every node to their values, whatever the nodes have done meanwhile. */

import { expect, test } from 'vitest'
import { parse } from 'yaml'
import { runbooks } from '../../runbooks/runbooks.ts'
import { toDoText } from '../../src/report/status-text.ts'
import { routingAsFormerly } from '../support/former-presets.ts'
import { configKey } from './cluster/cilium.ts'
import { powerOff, powerOn, reconcile } from './cluster/evolve.ts'
import { endStateOf } from './end-state.ts'
import { setValues } from './owner/deeds.ts'
import type { Site } from './owner/site.ts'
import { runState } from './play.ts'
import {
  join,
  leaveBehind,
  listNodes,
  moved,
  nodesWithOther,
  nodesWithoutAgent,
  onFlannel,
  plain,
  twoStages,
  withValues,
} from './stages/cluster.ts'

const origin = await moved()
origin.state.cilium.badValues = { word: 'poison', how: 'crash' }
const wanting = (values: object) => withValues(origin.fork(), values)
const installed = ({ state }: Site): string => state.cilium.release.values
const serials = (pods: Record<string, { serial: number }>) =>
  Object.fromEntries(Object.entries(pods).map(([node, { serial }]) => [node, serial]))
const agentsOf = ({ state }: Site) => serials(state.cilium.agents)

async function must(site: Site, ...lines: string[]): Promise<void> {
  for (const line of lines) expect(await site.type(line), line).toBeNull()
}

function expectEverywhere(site: Site, values: string): void {
  expect(parse(installed(site))).toEqual(parse(values))
  expect([nodesWithOther(site.state, values), nodesWithoutAgent(site.state)]).toEqual([[], []])
}

async function joined(site: Site, name = 'a3'): Promise<void> {
  join(site.state, name)
  await site.simulation.idle(60_000)
}

const afterSettings = wanting(twoStages)
await must(afterSettings, 'run --until settings')

test('a node that reboots in a stage gets the former values back, and an untouched node keeps its agent', async () => {
  const site = afterSettings.fork()
  await must(site, 'resume --until unproved-served-1')
  const before = agentsOf(site)
  powerOff(site.state, site.state.nodes.a2, 10_000)
  await site.simulation.idle(90_000)
  expect([agentsOf(site), nodesWithOther(site.state, installed(afterSettings)).sort()]).toEqual([before, ['a1', 'a2']])
  await must(site, 'rollback --to settings')
  expectEverywhere(site, installed(afterSettings))
  expect(agentsOf(site).s1).toBe(before.s1)
})

test('a node that joins between two stages gets the values of the second, and loses them in a rollback', async () => {
  const site = afterSettings.fork()
  await joined(site)
  await must(site, 'resume')
  expect(parse(installed(site))).toMatchObject(twoStages)
  expectEverywhere(site, installed(site))
  await must(site, 'rollback --to settings')
  expectEverywhere(site, installed(afterSettings))
  await must(site, 'rollback')
  expectEverywhere(site, installed(origin))
})

test('a node that joins in a stage does not keep the run from undoing it', async () => {
  const site = wanting({ ...twoStages, extraConfig: { option: 'poison' } })
  await must(site, 'run --until unproved-operator')
  await joined(site)
  expect(await site.type('resume')).toContain('It has the former ones again, and the traffic works as before.')
  expectEverywhere(site, installed(afterSettings))
})

test('a new node that is down stops the run, but not its rollback', async () => {
  const site = afterSettings.fork()
  await must(site, 'resume --until unproved-operator')
  await joined(site)
  site.state.pods = site.state.pods.filter(({ node }) => node !== 'a3')
  powerOff(site.state, site.state.nodes.a3, Number.POSITIVE_INFINITY)
  await site.simulation.idle(60_000)
  expect(await site.type('resume')).toMatch(/a3, which joined.*kubectl delete node a3/s)
  await must(site, 'rollback --to settings')
  expect(toDoText(await runState(site.runs[0]), 200, 0)).toContain('a3 has joined the cluster, and has no ready')
  powerOn(site.state, site.state.nodes.a3)
  reconcile(site.state)
  await site.simulation.idle(90_000)
  expectEverywhere(site, installed(afterSettings))
})

test('a stage that restarts K3s does not begin without a node that has joined, and the advice leads on', async () => {
  const site = withValues(onFlannel(), { ...plain, kubeProxyReplacement: true })
  await must(site, 'run --until move')
  const before = installed(site)
  await joined(site)
  expect(await site.exit('resume')).toEqual({
    code: 3,
    error: expect.stringMatching(/^a3 joined the cluster.*\nnext: Add the node under "nodes" .* migrate run/s),
  })
  expect([installed(site), site.state.objects['CronJob shop/report'].spec.suspend]).toEqual([before, false])
  await must(listNodes(site), 'run')
  expect(Object.values(site.state.nodes).map(({ runs }) => runs.proxy)).toEqual([false, false, false, false])
  expectEverywhere(site, installed(site))

  await joined(site, 'a4')
  const after = installed(site)
  expect(await site.exit('rollback')).toEqual({ code: 3, error: expect.stringContaining('"node-left-behind:a4"') })
  expect(installed(site)).toBe(after)
  leaveBehind(site, 'a4')
  await site.type('rollback')
  expect(parse(installed(site))).toEqual(parse(before))
  expect(toDoText(await runState(site.runs[0]), 400, 0)).toMatch(/a4 has joined.*restart K3s on it/)
})

test('a node that joins without kube-proxy stops the rollback of a run that rests at a checkpoint', async () => {
  const site = wanting({ ...plain, kubeProxyReplacement: true, debug: { enabled: true } })
  await must(site, 'run --until services')
  await joined(site)
  expect(await site.exit('rollback')).toEqual({ code: 3, error: expect.stringContaining('"node-left-behind:a3"') })
})

test('the undo of services restarts K3s on a node that has joined, if the inventory has it by now', async () => {
  const site = wanting({ ...plain, kubeProxyReplacement: true })
  await must(site, 'run')
  await joined(site)
  const { a3 } = site.state.nodes
  expect(a3.runs.proxy).toBe(false)
  const silent = listNodes(site.fork())
  let wasUnserved = false
  site.simulation.onInstant = () => {
    const { config } = site.state.cilium.agents.a3 ?? {}
    wasUnserved ||= !a3.runs.proxy && Boolean(config) && config['kube-proxy-replacement'] !== 'true'
  }
  await must(listNodes(site), 'rollback')
  expect([a3.runs.proxy, wasUnserved]).toEqual([true, false])
  expect(toDoText(await runState(site.runs[0]), 400, 0)).not.toContain('a3')
  expectEverywhere(site, installed(origin))

  silent.state.nodes.a3.noSsh = true
  await must(silent, 'rollback')
  expect(toDoText(await runState(silent.runs[0]), 400, 0)).toMatch(/a3 has joined.*could not do that/s)
})

test("a rollback that uninstalls Cilium first saves the owner's newer values", async () => {
  const site = withValues(onFlannel(), plain)
  await must(site, 'run')
  await setValues(site, { resources: { requests: { memory: '300Mi' } } })
  await must(site, 'rollback')
  const { files } = site.runs[0].disk
  for (const name of ['declared', 'deployed'])
    expect(parse(files[`backups/cluster/values-${name}.yaml`].text).resources.requests.memory).toBe('300Mi')
})

test('a move that restarts pods stops before K3s does, if a node has joined', async () => {
  const site = onFlannel('staged')
  await must(site, 'run --runbook k3s-flannel-to-cilium --until quiet')
  await joined(site)
  expect(await site.type('resume')).toContain('a3 joined the cluster after the plan was made')
  expect(Object.values(site.state.nodes).map(({ unit }) => unit.starts)).toEqual([1, 1, 1, 1])
})

function loseMachine(site: Site): void {
  site.runs = []
  for (const { files } of Object.values(site.state.nodes))
    for (const path of Object.keys(files)) if (path.includes('/lock')) delete files[path]
  for (const key of Object.keys(site.state.objects)) if (key.startsWith('Lease ')) delete site.state.objects[key]
}

test("another machine's corrected values repair the node that bad ones crash, and reach no other node uncorrected", async () => {
  const site = wanting({ ...twoStages, extraConfig: { option: 'poison' } })
  await must(site, 'run --until unproved-operator')
  const { simulation } = site
  const { serial } = site.state.cilium.agents.a1
  simulation.onInstant = () => {
    if (site.state.cilium.agents.a1?.serial > serial && simulation.faults.length === 0)
      simulation.faults = [{ at: simulation.instants + 1, kind: 'kill', chance: 0 }]
  }
  expect(await site.type('resume')).toBe('killed')
  const down = new Set<string>()
  simulation.onInstant = () => {
    for (const [node, { stuck }] of Object.entries(site.state.cilium.agents)) if (stuck) down.add(node)
  }
  await simulation.idle(600_000)
  expect(nodesWithoutAgent(site.state)).toEqual(['a1'])
  loseMachine(site)
  const corrected = { ...twoStages, extraConfig: { option: 'good' } }
  const { plan } = await withValues(site, corrected).plan()
  expect(plan.steps.find(({ stage }) => stage)).toMatchObject({ phaseId: 'unproved' })
  await must(site, 'run')
  expect(parse(installed(site))).toMatchObject(corrected)
  expectEverywhere(site, installed(site))
  expect([...down]).toEqual(['a1'])
})

test('the rollback of an accepted policyAuditMode closes the pods again', async () => {
  const site = wanting({ ...plain, policyAuditMode: true })
  site.inventory = { ...site.inventory, accept: ['policies-off'] }
  await must(site, 'run', 'rollback')
  expectEverywhere(site, installed(origin))
  expect(endStateOf(site.state).reach).toEqual(endStateOf(origin.state).reach)
})

test('another machine finishes a stage, and restarts only the agents that lack its values', async () => {
  const site = afterSettings.fork()
  await must(site, 'resume --until unproved-served-1')
  const before = agentsOf(site)
  loseMachine(site)
  const back = site.fork()
  await must(site, 'run')
  expectEverywhere(site, installed(site))
  expect([installed(site).includes('OnDelete'), agentsOf(site).a1]).toEqual([false, before.a1])
  back.inventory = { ...back.inventory, accept: ['value-dropped:extraConfig.some-option'] }
  await must(withValues(back, { ...twoStages, extraConfig: {} }), 'run')
  expectEverywhere(back, installed(afterSettings))
})

test('with a runbook file, a stage that fails on the first node is undone too, and corrected values go on', async () => {
  const site = wanting({ ...twoStages, extraConfig: { option: 'poison' } })
  site.own = { file: '/ours.ts', texts: {}, runbook: runbooks['your-cilium'].remove('stage-images') }
  expect(await site.type('run')).toContain('Only a1 got these values. It has the former ones again')
  expectEverywhere(site, installed(afterSettings))
  await must(withValues(site, twoStages), 'run')
})

test.each([
  ['0.28.0', { values: installed(origin), agents: ['cilium-1-a1'] }],
  ['0.7.0', { agents: ['cilium-1-a1'] }],
])('a change of the routing is undone from the note that %s has made', async (_release, remember) => {
  const site = origin.fork()
  const asThen = (step) =>
    step.id === 'agents-way-back' ? { ...step, operation: { ...step.operation, diff: () => ({ remember }) } } : step
  site.mistake = {
    context: ({ runbook, ...context }) => ({
      ...context,
      runbook: {
        ...runbook,
        phases: (...given) => runbook.phases(...given).map((one) => ({ ...one, steps: one.steps.map(asThen) })),
      },
    }),
  }
  site.own = { file: '/ours.ts', texts: {}, runbook: routingAsFormerly }
  await must(site, 'run')
  expect(nodesWithOther(site.state, installed(origin))).toHaveLength(3)
  await must(site, 'rollback')
  expectEverywhere(site, installed(origin))
})

test('values that no agent reads restart no agent, after a move or with it', async () => {
  const values = { ...plain, operator: { replicas: 1 } }
  const later = wanting(values)
  await must(later, 'run')
  expect([parse(installed(later)).operator, agentsOf(later)]).toEqual([values.operator, agentsOf(origin)])

  const site = withValues(onFlannel(), values)
  await must(site, 'run --until cilium-alone')
  const once = agentsOf(site)
  await must(site, 'resume')
  expect([parse(installed(site)), agentsOf(site)]).toEqual([parse(installed(later)), once])
})

test("Envoy's values are tried on one node too, and its pods follow node by node", async () => {
  const withEnvoy = (podLabels: object) => ({ ...plain, envoy: { podLabels } })
  const site = wanting(withEnvoy({}))
  await must(site, 'run')
  const [agents, envoys] = [agentsOf(site), serials(site.state.cilium.envoys)]
  const error = await withValues(site, withEnvoy({ a: 'poison' })).type('run')
  expect(error).toMatch(/cilium-envoy-\d+-a1 on a1 can't start.*Only a1 got these values/s)
  expect(serials(site.state.cilium.envoys)).toEqual({ ...envoys, a1: expect.any(Number) })
  expect(JSON.stringify(site.state.cilium.envoys)).not.toContain('poison')

  const labelled = () => Object.entries(site.state.cilium.envoys).filter(([, one]) => one.template.includes('net'))
  await must(withValues(site, withEnvoy({ a: 'net' })), 'run --until envoy-served-1')
  expect(labelled().map(([node]) => node)).toEqual(['a1'])
  await must(site, 'resume')
  expect([labelled().length, agentsOf(site), installed(site).includes('OnDelete')]).toEqual([3, agents, false])
})

test('the operator writes CiliumEndpointSlices for as long as an agent reads them, in both directions', async () => {
  const site = wanting({ ...plain, ciliumEndpointSlice: { enabled: true } })
  const key = 'enable-cilium-endpoint-slice'
  // It may restart at any moment, and then takes the release's settings.
  const wouldWrite = () => key in site.state.objects[configKey].data || installed(site).includes(`--${key}=true`)
  const [readers, starved] = [new Set<string>(), new Set<string>()]
  site.simulation.onInstant = () => {
    for (const [node, { config }] of Object.entries(site.state.cilium.agents))
      if (config?.[key]) (wouldWrite() ? readers : starved).add(node)
  }
  await must(site, 'run', 'rollback', 'run')
  await must(withValues(site, { ...plain, ciliumEndpointSlice: { enabled: false } }), 'run')
  expect([readers.size, [...starved], wouldWrite()]).toEqual([3, [], false])
})
