/**
 * Plans a move in place that is under way from what the cluster shows: for a machine without its folder, or when nodes have come or
 * gone. The plan is that of the whole move, and what is found to be done opens its journal.
 */

import { z } from 'zod'
import { runbooks } from '../../runbooks/runbooks.ts'
import { BlockedError } from '../base/errors.ts'
import { toolVersion } from '../base/version.ts'
import { admittedLabel, hasLabels, labelsOf } from '../cluster/cilium/labels.ts'
import { hasLastValues, keepsLastValues } from '../cluster/cilium/standing.ts'
import { firewallKept } from '../cluster/firewall/checks.ts'
import { ciliumValues } from '../cluster/values/values.ts'
import { type RunEnd, resume } from '../engine/execute.ts'
import type { Plan } from '../engine/model.ts'
import { plan as makePlan, planStep } from '../engine/planner.ts'
import { rollback } from '../engine/rollback.ts'
import type { RunState } from '../engine/state.ts'
import { chartOfBytes } from '../inventory/load.ts'
import { inPlaceRunbook } from '../inventory/runbook-name.ts'
import type { ChartSource, Inventory } from '../inventory/schema.ts'
import { traitsOf } from '../library/builtin.ts'
import { fromAnyState } from '../library/for-engine.ts'
import type { Facts } from '../model/facts/facts.ts'
import { withAccepted } from '../model/steps/finding.ts'
import { nodesOfRole } from '../model/steps/step.ts'
import { beforeSwitch, catchesUp } from '../moves/checkpoints.ts'
import { podsAdoptable } from '../moves/in-place/checks.ts'
import { isIn, placed } from '../rollback/rounds/goal.ts'
import { canOnlyGoBack, hasRollbackBegun, progressOfRollback } from '../rollback/take-over/begun-rollback.ts'
import { type FoundMove, findMove } from '../rollback/take-over/find-move.ts'
import { withFoundChanges } from '../rollback/take-over/found-changes.ts'
import {
  installedSchema,
  installedSettings,
  readInstalledChart,
  withInstalled,
  withoutValues,
} from '../rollback/take-over/installed-settings.ts'
import { type EarlierRun, likelyMoveStart } from '../rollback/take-over/move-start.ts'
import { type Origin, originOf } from '../rollback/take-over/origin.ts'
import { type Progress, progressOf } from '../rollback/take-over/progress.ts'
import type { Flows } from '../traffic/flows/facts.ts'
import type { Connections } from './connections.ts'
import { progressOfSecondMove } from './earlier-releases/second-move.ts'
import { runOnCluster } from './look-first.ts'
import type { Context } from './open-run.ts'
import { inventoryDigest } from './plan-check.ts'
import { checkCatchUp } from './rollback-checks.ts'

/** In which the run's inventory differs from the person's. */
export type AsFound = z.infer<typeof asFoundSchema>
export const asFoundSchema = z.object({
  nodes: z.array(z.string()),
  lifeboat: z.string(),
  canary: z.string(),
  /** Absent: Cilium is not installed yet. */
  installed: installedSchema.exactOptional(),
})

export function asFound(inventory: Inventory, found: AsFound, chart: ChartSource): Inventory {
  const { lifeboat, canary, installed } = found
  const own = {
    ...inventory,
    nodes: inventory.nodes.filter(({ name }) => found.nodes.includes(name)),
    lifeboat,
    canary,
  }
  return installed ? withInstalled(own, installed, chart) : own
}

export interface TakeOver extends Progress {
  move: FoundMove
  asFound: AsFound
  inventory: Inventory
  /** The chart that the cluster has. `inventory` expects it at `chartPath`. */
  packedChart: Uint8Array | undefined
  plan: Plan
  facts: Facts
}

interface Given {
  id: string
  createdAt: string
  chartPath: string
  /** A rollback follows that keeps nothing of the move. */
  undoesAll?: boolean
  /** Of this machine's run of the move: its plan with its facts, and whether it has the record of before. */
  earlier?: (EarlierRun & { hasRecord: boolean }) | undefined
}

const noFlows: Flows = {
  fromMs: 0,
  untilMs: 0,
  goesOnUntilMs: null,
  flows: [],
  cronJobs: {},
  leftOut: ['only the machine that began the move has the flows that were recorded on flannel'],
  isElsewhere: true,
}

/** Changes nothing. null: no move in place is under way. */
export async function planTakeOver(
  cluster: Pick<Connections, 'nodes' | 'kube' | 'reader'>,
  written: Inventory,
  { id, createdAt, chartPath, earlier, undoesAll = false }: Given,
): Promise<TakeOver | null> {
  const known = Object.values(earlier?.facts.nodes ?? {}).map((node): [string, Origin] => [
    node.name,
    originOf(node, []),
  ])
  const move = await findMove(cluster, Object.fromEntries(known))
  if (move === null) return null
  if (!undoesAll && canOnlyGoBack(move))
    throw new BlockedError(
      'a rollback of the move has begun, and only a whole rollback can finish it. Nothing was changed',
      {
        nextCommand: 'migrate rollback',
      },
    )
  const isRollback = undoesAll && !move.isSecondMove && hasRollbackBegun(move)
  const flows = earlier ? earlier.facts.flows : noFlows
  const servers = nodesOfRole(move.facts, 'server')
  const starts = Object.entries(move.origins)
    .filter(([name]) => servers.includes(name))
    .map(([name, origin]) => [name, origin.moveStart ?? likelyMoveStart(name, origin, earlier)] as const)
  const facts = { ...move.unmoved, ...(flows && { flows }), moveStart: Object.fromEntries(starts) }

  const { chart } = move.facts.kube.cilium
  const { version = written.cilium.version, repo, packed } = await readInstalledChart(cluster.kube, move.facts)
  const source = packed ? chartOfBytes(chartPath, packed) : repo ? { repo } : written.cilium.chart
  const roles = rolesOf(written, move.facts)
  const isLast = hasLastValues(move.facts) || keepsLastValues(move.facts)
  const release = move.isSecondMove ? null : chart && { chart, source, version, isLast }
  const installed = isRollback
    ? withoutValues(written, move.facts, version)
    : release && installedSettings(asFound(written, roles, source), facts, release, move.newNodes.length > 0)
  const found = { ...roles, ...(installed && { installed }) }
  const inventory = asFound(written, found, source)

  const meta = { id, createdAt, toolVersion: toolVersion(), cluster: inventory.cluster.name }
  const runbook = { ...fromAnyState(runbooks[inPlaceRunbook], inventory), finished: () => false }
  const planned = makePlan(runbook, {}, facts, { ...meta, inventoryDigest: inventoryDigest(written) })
  const all = placed(planned, traitsOf)
  const ofMove = () => (isRollback ? progressOfRollback(all, move) : progressOf(all, move, earlier?.hasRecord === true))
  const progress = move.isSecondMove ? progressOfSecondMove(planned, move) : ofMove()
  const install = all.find(isIn('release'))
  const installs = progress.found.every(({ stepId, place }) => stepId !== install?.stepId || place !== 'passed')

  const steps = planned.steps.map((step) => {
    // The release may lack values that this release of migrate would install. That is no drift.
    const isAhead = !isRollback && !installs && progress.found.every(({ stepId }) => stepId !== step.stepId)
    if (traitsOf(step).undoneIn !== 'trial-values' || !isAhead) return withFoundChanges(step, move)
    const phase = runbook.phases({}, facts).find(({ id }) => id === step.phaseId)
    const own = phase?.steps.find(({ id }) => id === step.stepId)
    return phase && own ? planStep(phase, own, { ...facts, kube: move.facts.kube }, []).planned : step
  })
  // The checks were made for a cluster without Cilium, and only a new node is still like that.
  const isNew = (node: string | null | undefined) => move.newNodes.includes(node ?? '')
  const pods = facts.kube.pods.filter(({ node }) => isNew(node))
  const joined = Object.values(facts.nodes).filter(({ name }) => isNew(name))
  const ofFirewalls =
    joined.length === 0
      ? []
      : firewallKept(facts, inventory, 'flannel', ciliumValues(inventory, facts, 'enforcing'), joined)
  const findings = [
    ...ofFirewalls.map((one) => withAccepted(one, inventory.accept)),
    ...planned.findings.filter(({ target }) => isNew(target)),
    ...(pods.length > 0 ? [podsAdoptable({ ...facts, kube: { ...facts.kube, pods } })] : []),
  ]
  const plan = { ...planned, steps, findings }
  return { ...progress, move, asFound: found, inventory, packedChart: packed, plan, facts }
}

/** The canary's step has no guard, because it comes before Cilium is installed. So it can't be a new node. */
function rolesOf({ nodes, lifeboat: named, canary }: Inventory, facts: Facts): AsFound {
  const moving = nodes.filter(({ name }) => facts.nodes[name] !== undefined)
  const lifeboat = facts.nodes[named] ? named : (moving.findLast(({ role }) => role === 'server')?.name ?? named)
  const admitted = moving.map(({ name }) => name).filter((name) => hasLabels(labelsOf(facts, name), admittedLabel))
  const choices = admitted.length > 0 ? admitted : moving.map(({ name }) => name)
  const others = choices.filter((name) => name !== lifeboat)
  return {
    nodes: moving.map(({ name }) => name),
    lifeboat,
    canary: others.includes(canary) ? canary : (others[0] ?? lifeboat),
  }
}

/** As `resume`. If a node has to catch up, all go back to flannel first: it is then prepared and proved as the others were. */
export async function resumeMove(context: Context, state: RunState, until: string | undefined): Promise<RunEnd> {
  if (catchesUp(state)) {
    await checkCatchUp(runOnCluster(context, context.world.inventory), state)
    await rollback(context, beforeSwitch.stepId)
  }
  return await resume(context, until)
}
