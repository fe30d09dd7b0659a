import { isDeepStrictEqual } from 'node:util'
import { z } from 'zod'
import { listOf } from '../../access/kube/read.ts'
import { ciliumProblem, linksProblem, nodesOfAgents } from '../../cluster/cilium/health.ts'
import { withCilium } from '../../cluster/cilium/predicted.ts'
import { markOf } from '../../cluster/values/routing-values.ts'
import { withoutSafeguards } from '../../cluster/values/safeguards.ts'
import type { Json } from '../../engine/json.ts'
import type { Operation, TaskContext } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { waitFor } from '../../model/steps/wait-for.ts'
import type { World } from '../../model/steps/world.ts'
import { retryAfterFailure } from './helm-conflicts.ts'
import { type ChartRelease, chartText, type InstalledBy, installerOf } from './installers.ts'
import { isOwnKind, kindsGone, uninstallRelease } from './uninstalled.ts'
import { valuesInForce } from './values-set.ts'
import { mapsToSettle, waitForAgents } from './wait-for-agents.ts'

interface CiliumWanted extends ChartRelease {
  install: InstalledBy
  tunnelPort: number
  /** Keys of the values that are only safeguards. Absent in changes of an older version. */
  safeguards?: readonly string[]
  /** The same values, with another update strategy. The agents restart with these. */
  meanwhile?: { values: string }
}

const meaningOf = (values: string, { safeguards = [] }: CiliumWanted) => withoutSafeguards(values, safeguards) as Json

/** The installed values, if they differ from the wanted ones at most in safeguards. */
function installedAlike({ kube }: Facts, wanted: CiliumWanted): string | undefined {
  const values = kube.cilium.chart?.values
  const isAlike = values !== undefined && isDeepStrictEqual(meaningOf(values, wanted), meaningOf(wanted.values, wanted))
  return isAlike ? values : undefined
}

export interface CiliumChange {
  before: { version: string | null; values: string } | null
  after: CiliumWanted
  /** Cilium's kinds (CustomResourceDefinitions) that existed before. They stay, because their objects are the user's. */
  kindsBefore: string[]
}

/** Whether undoing an installation leaves no Cilium at all. */
export const isUninstalledByUndo = (change: unknown): boolean => (change as CiliumChange).before === null

const whole = { needsOperator: true }

/** Installs Cilium with exactly these values, or changes them. Waits until it is ready on every node and its tunnel is up. */
export const ciliumInstalled: Operation<Facts, World, CiliumWanted, CiliumChange> = {
  name: 'cilium.installed',
  reads: ['kube', 'network'],
  diff(facts, _target, wanted) {
    const now = facts.kube.cilium.chart
    const isSame = now && installedAlike(facts, wanted) !== undefined
    if (isSame && (now.version === null || now.version === wanted.version)) return null
    return { before: now, after: wanted, kindsBefore: facts.kube.cilium.kinds }
  },
  predict(facts, _target, change) {
    const agents = nodesOfAgents(facts, change.after.values).length
    return withCilium(facts, {
      chart: { by: change.after.install, version: change.after.version, values: change.after.values },
      daemonSet: { desired: agents, ready: agents, updated: agents, generation: 1, observed: 1 },
    })
  },
  fingerprint: (change) => ({
    before: change.before && meaningOf(change.before.values, change.after),
    after: meaningOf(change.after.values, change.after),
    version: change.after.version,
    chart: change.after.chart,
  }),
  render: (change) => ({
    summary: change.before
      ? `change the values of Cilium ${change.after.version}`
      : `install Cilium ${change.after.version}`,
    diffs: [
      {
        subject: 'values of the chart kube-system/cilium',
        before: change.before?.values ?? null,
        after: change.after.values,
      },
      ...[change.after.meanwhile ?? []].flat().map(({ values }) => ({
        subject: 'the values that apply only while the agents restart',
        before: change.after.values,
        after: values,
      })),
    ],
    notes: [`the chart comes ${chartText(change.after.chart)}`],
  }),
  async apply(world, _target, { after }, task) {
    const installer = installerOf(world, after.install)
    if (after.meanwhile) {
      const { values } = after.meanwhile
      await installer.apply({ ...after, values }, task)
      await waitForAgents(world, task, 'Cilium', ['kube'], (facts) => ciliumProblem(facts, values), [], whole)
    }
    // After that, only the DaemonSet's strategy changes, which restarts nothing.
    await installer.apply(after, task)
  },
  async verify(world, _target, change, task) {
    // The HelmChart object has the values also if helm has failed, so a resume comes here without `apply`.
    if (change.after.install === 'helm-chart-object') await retryAfterFailure(world.kube)
    if (change.after.meanwhile) await valuesInForce(world, change.after.values, task)
    const problem = (facts: Facts) => ciliumProblem(facts, installedAlike(facts, change.after) ?? change.after.values)
    await waitForAgents(world, task, 'Cilium', ['kube'], problem, mapsToSettle(world), whole)
    await waitFor(world, task, "Cilium's tunnel", async () => {
      const facts = await world.look(['network'])
      return linksProblem(facts, change.after.tunnelPort, nodesOfAgents(facts, change.after.values))
    })
  },
  undo: {
    how: 'restore the old values; if Cilium was not installed before, uninstall it and delete its CRDs, except CRDs that still have your objects',
    async run(world, _target, change, task) {
      if (!change.before) return await uninstall(world, change.kindsBefore, task)
      const { before, after } = change
      const old = { ...after, version: before.version ?? after.version, values: before.values }
      await installerOf(world, after.install).apply(old, task)
      // A run was stopped in the middle of `apply`. No agent restarts for these values, so only helm shows that they are back.
      if (after.meanwhile && markOf(before.values) !== undefined) await valuesInForce(world, before.values, task)
      const problem = (facts: Facts) => ciliumProblem(facts, before.values)
      await waitForAgents(world, task, 'Cilium with its old values', ['kube'], problem)
    },
  },
}

async function uninstall(world: World, kindsBefore: readonly string[], task: TaskContext): Promise<void> {
  await uninstallRelease(world, world.inventory.cilium.install, task)
  // An uninstall leaves the kinds and their objects.
  const ref = { apiVersion: 'apiextensions.k8s.io/v1', kind: 'CustomResourceDefinition' }
  // Others end the same way: Tetragon's tracingpolicies.cilium.io.
  const isNew = (kind: string) => /^cilium\w+\.cilium\.io$/.test(kind) && !kindsBefore.includes(kind)
  const definitions = z.array(definitionSchema).parse(await world.kube.list(ref))
  const kept = new Set<string>()
  for (const { metadata, spec } of definitions.filter((one) => isNew(one.metadata.name))) {
    const { name } = metadata
    const served = {
      apiVersion: `cilium.io/${spec.versions.find(({ storage }) => storage)?.name}`,
      kind: spec.names.kind,
    }
    const objects = isOwnKind(name) ? [] : await listOf(world.kube, served, z.unknown())
    if (objects.length === 0) await world.kube.delete(ref, name)
    else {
      kept.add(name)
      await task.note(
        `kept ${name}`,
        `${objects.length} objects of the kind ${spec.names.kind} were created after Cilium was installed. They stay in the API, and have no effect without Cilium`,
      )
    }
  }
  await kindsGone(world, (kind) => isNew(kind) && !kept.has(kind), task)
}

const definitionSchema = z.object({
  metadata: z.object({ name: z.string() }),
  spec: z.object({
    names: z.object({ kind: z.string() }),
    versions: z.array(z.object({ name: z.string(), storage: z.boolean() })),
  }),
})
