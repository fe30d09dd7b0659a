/**
 * A plan's facts have a seal of each Helm value that the plan hides, so its approvals cover that value too. A seal is an HMAC whose
 * key only root on a server can get. So nobody can test a guess with a plan alone.
 */
import { createHmac } from 'node:crypto'
import { z } from 'zod'
import type { KubeApi } from '../../access/kube/api.ts'
import { readChart } from '../../access/kube/read.ts'
import type { Nodes } from '../../access/ssh/node.ts'
import { mustRun, script } from '../../access/ssh/run.ts'
import { FailedError, InputError } from '../../base/errors.ts'
import { shellFile } from '../../base/shell-file.ts'
import { hasInstalledMarks, hiddenIn } from '../../inventory/marks.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { parsedYaml } from '../../model/facts/secrets.ts'
import { firstFew } from '../../model/steps/finding.ts'

const byPlace = z.record(z.string(), z.string())

/** Of the values behind the marks `yours` and `installed`. */
export const sealsSchema = z.object({ yours: byPlace, installed: byPlace })
type Seals = z.infer<typeof sealsSchema>

declare module '../../model/facts/facts.ts' {
  interface Facts {
    /** Read once, for a plan. Absent: no value is hidden, no server gave the key, or an earlier release read the facts. */
    seals?: Seals
  }
}

interface Cluster {
  nodes: Pick<Nodes, 'get'>
  kube: KubeApi
}

const keyScript = shellFile(import.meta.url, './seal-key.sh')

/** Call it only on connections without a log, which would have the answer. */
async function keyOf({ nodes }: Cluster, facts: Facts): Promise<string> {
  let failure = new FailedError('no server has answered')
  for (const { name, k3s } of Object.values(facts.nodes).filter(({ unit }) => unit.role === 'server')) {
    const asking = script('seal-key', keyScript, [k3s.flags['data-dir']?.value ?? ''])
    try {
      const outcome = await mustRun(nodes.get(name), { ...asking, mode: 'read', timeoutMs: 30_000 })
      const [key] = (outcome.kind === 'exited' && /^[0-9a-f]{64}/.exec(outcome.stdout)) || []
      if (key !== undefined) return key
      failure = new FailedError('expected a digest from the script seal-key', { host: name })
    } catch (error) {
      if (!(error instanceof FailedError)) throw error
      failure = error
    }
  }
  throw failure
}

const sealsOf = (key: string, sets: readonly unknown[]): Record<string, string> =>
  Object.fromEntries(
    [...Map.groupBy(sets.flatMap(hiddenIn), ({ place }) => place)].map(([place, found]) => [
      place,
      createHmac('sha256', key).update(JSON.stringify(found)).digest('hex'),
    ]),
  )

const ownSets = ({ cilium }: Inventory): object[] => [cilium.values, cilium.wanted?.values ?? {}]
const usesInstalled = ({ kube }: Facts): boolean => hasInstalledMarks(kube.cilium.chart?.values ?? '')

/** @param inventory with its secrets */
export const hidesValues = (inventory: Inventory, facts: Facts): boolean =>
  ownSets(inventory).flatMap(hiddenIn).length > 0 || usesInstalled(facts)

/** @throws FailedError when no server gives the key */
export async function readSeals(cluster: Cluster, inventory: Inventory, facts: Facts): Promise<Seals> {
  const key = await keyOf(cluster, facts)
  const chart = usesInstalled(facts) ? await readChart(cluster.kube) : null
  return { yours: sealsOf(key, ownSets(inventory)), installed: sealsOf(key, [parsedYaml(chart?.values ?? '')]) }
}

/**
 * @param facts of a saved plan that hides values
 * @throws InputError when one of these values is no longer the one that the plan was made with
 */
export async function refuseBrokenSeals(cluster: Cluster, inventory: Inventory, facts: Facts): Promise<void> {
  const approvals = inventory.approvals === undefined ? '' : '. The new plan needs new approvals'
  const refusal = (why: string) =>
    new InputError(`${why}. Nothing was changed`, {
      next: `Make a new plan, without --facts: migrate plan -o FILE${approvals}`,
    })
  const { seals } = facts
  if (seals === undefined)
    throw refusal('the plan hides Helm values, and has no seals that tell whether they have changed since')
  const now = await readSeals(cluster, inventory, facts)
  const whose = { yours: 'in the inventory or its values file', installed: "in Cilium's release" }
  for (const source of ['yours', 'installed'] as const) {
    const places = Object.keys({ ...seals[source], ...now[source] })
    const changed = places.filter((place) => seals[source][place] !== now[source][place])
    if (changed.length > 0)
      throw refusal(
        `Helm values that the plan hides have changed ${whose[source]} since the cluster was read for the plan: ${firstFew(changed)}`,
      )
  }
}
