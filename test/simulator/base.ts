import { toolVersion } from '../../src/base/version.ts'
import type { Json } from '../../src/engine/json.ts'
import { isBlocking } from '../../src/engine/model.ts'
import { plan as makePlan } from '../../src/engine/planner.ts'
import { withPodCidr } from '../../src/inventory/move.ts'
import type { Inventory } from '../../src/inventory/schema.ts'
import { runbookOf } from '../../src/run/chosen-runbook.ts'
import { readForPlan } from '../../src/run/open-run.ts'
import { inventoryDigest } from '../../src/run/plan-check.ts'
import { addressOf, makeCluster, nodeNames, type Shape } from './cluster/make.ts'
import { type RunOf, readerOf } from './operator/context.ts'
import { Simulation } from './simulation.ts'

/** One kind of cluster with one order of steps: planned once, and run many times. */
export interface Scenario extends Shape {
  /** Of the cut-over; live and live-closed: node by node, with policies open or closed meanwhile; in-place: pods keep running. */
  order: 'staged' | 'flannel-first' | 'live' | 'live-closed' | 'in-place'
  /** 8472 is flannel's: only the order flannel-first can use it. */
  tunnelPort: 8472 | 8473
}

export interface Base {
  scenario: Scenario
  /** The cluster before the run, planned and untouched. */
  simulation: Simulation
  run: RunOf
}

export function inventoryOf(scenario: Scenario): Inventory {
  const nodes = nodeNames(scenario).map((name, index) => ({
    name,
    role: name.startsWith('s') ? ('server' as const) : ('agent' as const),
    address: addressOf(index),
    ssh: {},
  }))
  return {
    file: '/simulated/inventory.yaml',
    cluster: { name: 'simulated' },
    nodes,
    lifeboat: `s${scenario.servers}`,
    canary: scenario.agents > 0 ? 'a1' : 's1',
    cilium: {
      ...(scenario.order === 'in-place'
        ? { version: '1.19.6', ...withPodCidr('keep') }
        : { version: '1.17.6', ...withPodCidr('10.52.0.0/16') }),
      tunnelPort: scenario.tunnelPort,
      chart: { repo: 'https://helm.cilium.io' },
      install: 'helm-chart-object',
      kubeProxyReplacement: false,
      hubble: false,
      auditPolicies: false,
      correctPolicies: true,
      values: {},
    },
    digests: ['0'.repeat(64)],
    k3s: { harmlessFlags: [] },
    probes: { externalTargets: [] },
    accept: ['cni-renamed:/etc/cni/net.d/99-mine.conf', ...(scenario.order === 'in-place' ? [] : ['policies-paused'])],
    stateDir: '/simulated/.migrate',
  }
}

export const simulatedVersion = toolVersion()

/** Reads the facts of a simulated cluster over its nodes and API, and plans. */
export async function planNow(
  simulation: Simulation,
  inventory: Inventory,
  runbook: string,
  params: Json,
): Promise<Pick<RunOf, 'plan' | 'facts'>> {
  const planned = runbookOf(runbook, inventory)
  const facts = await simulation.drive(() =>
    simulation.process('alice', (process) =>
      readForPlan(readerOf(process, inventory), planned.unsettled === undefined ? 'all' : 'answering'),
    ),
  )
  if (facts === 'killed') throw new Error('planning was killed')
  const plan = makePlan(planned, params, facts, {
    id: 'plan',
    createdAt: new Date(simulation.state.nowMs).toISOString(),
    toolVersion: simulatedVersion,
    cluster: inventory.cluster.name,
    inventoryDigest: inventoryDigest(inventory),
  })
  return { plan, facts }
}

function runbookFor({ order }: Scenario): [string, Json] {
  if (order === 'in-place') return ['k3s-flannel-to-cilium-in-place', {}]
  if (order === 'staged' || order === 'flannel-first') return ['k3s-flannel-to-cilium', { order }]
  return ['k3s-flannel-to-cilium-live', { policies: order === 'live' ? 'open' : 'closed' }]
}

/** Makes a cluster, and plans its move. @throws when pre-flight finds a blocker */
export async function prepare(scenario: Scenario): Promise<Base> {
  const inventory = inventoryOf(scenario)
  const simulation = new Simulation(makeCluster(scenario, 1))
  if (scenario.order === 'in-place') simulation.watch()
  const { plan, facts } = await planNow(simulation, inventory, ...runbookFor(scenario))
  const blockers = plan.findings.filter(isBlocking)
  if (blockers.length > 0)
    throw new Error(`the simulated cluster is not fit:\n${blockers.map((one) => JSON.stringify(one)).join('\n')}`)
  return { scenario, simulation, run: { inventory, plan, facts, runId: 'run' } }
}

/** The simulated nodes have no firewall, so a first tunnel opens its port. */
export function acceptingTunnelPort(base: Base): Base {
  const { inventory } = base.run
  const accept = [...inventory.accept, `outside -> open:nodes:${inventory.cilium.tunnelPort}/udp`]
  return { ...base, run: { ...base.run, inventory: { ...inventory, accept } } }
}
