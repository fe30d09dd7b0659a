/** The clusters and runs on which the rules' examples are tried. Each has a server s1 and an agent a1. */

import { readFileSync } from 'node:fs'
import { expect } from 'vitest'
import { keepingLast } from '../../src/base/cached.ts'
import { rollbackSteps } from '../../src/engine/rollback.ts'
import { loadInventory } from '../../src/inventory/load.ts'
import { withPodCidr } from '../../src/inventory/move.ts'
import { atStart } from '../../src/model/rules/judge.ts'
import { presetIn } from '../../src/model/steps/declare.ts'
import { runbookOf, runbookOfRun } from '../../src/run/chosen-runbook.ts'
import { runOnCluster } from '../../src/run/look-first.ts'
import { readForPlan } from '../../src/run/open-run.ts'
import { effectsOf, situationOf, stepsToCome } from '../../src/run/progress.ts'
import { situationOfRollback } from '../../src/run/rollback-checks.ts'
import { inventoryOf } from '../simulator/base.ts'
import { makeCluster } from '../simulator/cluster/make.ts'
import { readerOf } from '../simulator/operator/context.ts'
import { rest, shapeWith } from '../simulator/owner/deeds.ts'
import { Site } from '../simulator/owner/site.ts'
import { runState } from '../simulator/play.ts'
import { Simulation } from '../simulator/simulation.ts'
import { edited } from './edit.ts'

const once = keepingLast

/** examples/home: a real K3s with Traefik and ServiceLB. */
const home = once(() => ({
  facts: JSON.parse(readFileSync('examples/home/facts.json', 'utf8')),
  inventory: loadInventory('examples/home/inventory.yaml', { checkFiles: false }),
}))

const ownRange = { 'inventory.cilium': withPodCidr('10.52.0.0/16'), 'inventory.accept+': 'policies-paused' }

const withPool = {
  values: { kubeProxyReplacement: true, l2announcements: { enabled: true } },
  'inventory.cilium.loadBalancerPool': '192.168.77.240/29',
  'balancers.services': [
    {
      namespace: 'shop',
      name: 'lb',
      labels: {},
      class: null,
      addresses: [],
      specAddress: null,
      asksForAddress: false,
      asksForPool: false,
      sharedAs: null,
      marks: {},
      hasCleanupFinalizer: false,
    },
  ],
}

const simulated = once(() => new Site(new Simulation(makeCluster(shapeWith(1), 1)), inventoryOf(shapeWith(1))))

const after = (from, command, edit = {}) =>
  once(async () => {
    const site = (await from()).fork()
    site.inventory = edited({ facts: { nodes: {} }, inventory: site.inventory }, edit).inventory
    expect(await site.type(command)).toBeNull()
    await rest(site)
    return site
  })

const inTrial = after(simulated, 'run --until trial')
const moved = after(inTrial, 'resume')

async function read(site) {
  const { simulation, inventory } = await site()
  const work = (process) => readForPlan(readerOf(process, inventory), 'all')
  return { inventory, facts: await simulation.drive(() => simulation.process('alice', work)) }
}

const onCilium = once(() => read(moved))

/** The pre-flight of a runbook. */
const before = (cluster, name, { options = {}, edit = {} } = {}) =>
  once(async () => ({
    ...edited(await cluster(), edit),
    situationOf({ inventory, facts }) {
      const runbook = runbookOf(
        name ?? (inventory.cilium.wanted ? 'your-cilium' : 'k3s-flannel-to-cilium-in-place'),
        inventory,
      )
      const steps = runbook.phases(runbook.parseParams(options), facts).flatMap((phase) => phase.steps)
      const effects = steps.flatMap((step) => (step.effects && step.when?.(facts) !== false ? step.effects : []))
      return {
        ...atStart({ inventory, facts }, effects),
        ...presetIn(steps),
        isIncident: runbook.unsettled !== undefined,
      }
    },
  }))

/** A run that has begun. An example's edits are newer than its plan. */
const during = (site, situation) =>
  once(async () => {
    const [run] = (await site()).runs
    const { plan, facts, inventory } = run.of
    const [state, context] = [
      await runState(run),
      { plan, initialFacts: facts, runbook: runbookOfRun(plan, inventory) },
    ]
    return { ...(await read(site)), situationOf: (now) => situation(runOnCluster(context, now.inventory), state) }
  })

const resume = (run, state) => situationOf(run, state, effectsOf(run, stepsToCome(run, state)))
const rollback = (run, state) => {
  const intents = rollbackSteps(run.plan, state, null).flatMap((step) => step.intents)
  return situationOfRollback(run, state, intents, null)
}

/** By the names that examples have under `in`. */
export const scenes = {
  /** With `values`, the move and its stages. */
  move: before(home),
  restarts: before(home, 'k3s-flannel-to-cilium', { edit: ownRange }),
  live: before(home, 'k3s-flannel-to-cilium-live', { edit: ownRange, options: { policies: 'open' } }),
  stages: before(onCilium, 'your-cilium', { edit: { 'values.hubble.enabled': true } }),
  pool: before(onCilium, 'your-cilium', { edit: withPool }),
  routing: before(onCilium, 'routing-mode-change', { options: { to: 'native' } }),
  'to-tunnel': before(onCilium, 'routing-mode-change', { options: { to: 'tunnel' } }),
  revert: before(onCilium, 'cilium-revert-to-vxlan'),
  'to-flannel': before(onCilium, 'cilium-to-flannel'),
  purge: before(onCilium, 'kube-router-purge'),
  simulated: before(once(() => read(simulated))),
  recovery: before(home, 'cilium-crashloop-recovery'),
  /** A user's runbook that restarts the agents, and names no state to start from. */
  'any-state': once(async () => ({
    ...(await onCilium()),
    situationOf: (cluster) => atStart(cluster, ['restarts-agents']),
  })),
  stuck: before(home, 'stuck-pods'),
  prepared: during(after(simulated, 'run --until proved'), resume),
  trial: during(inTrial, resume),
  rollback: during(moved, rollback),
  'rollback-of-stages': during(after(moved, 'run', { 'inventory.cilium.hubble': true }), rollback),
  'rollback-of-restarts': during(after(simulated, 'run', ownRange), rollback),
}
