/** Notices nodes that come or go during a run. Waiting would neither bring one along nor back. */

import type { KubeApi, KubeObject } from '../access/kube/api.ts'
import { BlockedError, nullIfFailed } from '../base/errors.ts'
import { within } from '../base/within.ts'
import { type Clock, type FactsReader, isBlocking, type Plan } from '../engine/model.ts'
import type { RunState } from '../engine/state.ts'
import type { Inventory } from '../inventory/schema.ts'
import { traitsOf } from '../library/builtin.ts'
import type { Facts } from '../model/facts/facts.ts'
import { firstFew } from '../model/steps/finding.ts'
import { haveKeepers } from '../moves/checkpoints.ts'
import { newcomers } from '../moves/in-place/newcomers.ts'
import { stageAtRest } from '../moves/stages/failed.ts'
import { changeOfK3sAhead } from '../moves/stages/joined.ts'

interface Cluster {
  inventory: Inventory
  kube: KubeApi
  clock: Clock
  reader: FactsReader<Facts>
}

/** The API is away while K3s restarts, and no step may wait for it on that account. */
const patienceMs = 3_000

/** null: the API does not say. */
async function listNodes({ kube, clock }: Cluster): Promise<KubeObject['metadata'][] | null> {
  const nodes = kube.list({ apiVersion: 'v1', kind: 'Node' }).then((all) => all.map(({ metadata }) => metadata))
  return await within(clock, patienceMs, nodes).catch(nullIfFailed)
}

/** Each task that runs asks every few seconds. Those that ask while the API is being asked share its answer. */
export function deletionLookout(cluster: Cluster): () => Promise<string[]> {
  let asking: Promise<string[]> | null = null
  const ask = async () => {
    const listed = await listNodes(cluster)
    const there = new Set(listed?.map(({ name }) => name))
    return cluster.inventory.nodes.flatMap(({ name }) => (listed === null || there.has(name) ? [] : name))
  }
  return () => {
    asking ??= ask().finally(() => {
      asking = null
    })
    return asking
  }
}

/** Few steps read the API or the keepers, so it reads them itself when the list of nodes gives a reason. */
export function newcomerLookout(cluster: Cluster): (known: Facts, state: RunState) => Promise<BlockedError | null> {
  const { inventory, reader } = cluster
  // K3s takes another machine under an old name only with a new Node, which has a new uid.
  let uidsWithKeepers = ''
  return async (known, state) => {
    const listed = (await listNodes(cluster)) ?? []
    const isOurs = (name: string) => inventory.nodes.some((node) => node.name === name)
    const uids = listed.flatMap(({ name, uid }) => (isOurs(name) ? uid : [])).join()
    const asksKeepers = listed.length > 0 && haveKeepers(state) && uids !== uidsWithKeepers
    let facts = listed.every(({ name }) => isOurs(name)) ? known : await reader.read(['kube'], [], known)
    if (asksKeepers) facts = await reader.read(['handover', 'cni-dirs'], 'all', facts)
    const found = newcomers(facts, inventory, asksKeepers).filter(isBlocking)
    if (asksKeepers) uidsWithKeepers = uids
    const [{ fix = '' } = {}] = found
    return found.length === 0 ? null : new BlockedError(found.map(({ detail }) => detail).join('\n'), { next: fix })
  }
}

/** In any runbook. Without SSH to a node that has joined, the run would leave it with K3s' former flags. */
export async function joinedBeforeK3sChanges(
  cluster: Cluster,
  plan: Plan,
  state: RunState,
  stepId: string,
): Promise<BlockedError | null> {
  const ofK3s = changeOfK3sAhead(plan, state, stepId)
  if (ofK3s === null) return null
  const onlyServers = traitsOf(ofK3s).undoneIn === 'servicelb'
  const joined = ((await listNodes(cluster)) ?? [])
    .filter(({ labels }) => !onlyServers || labels?.['node-role.kubernetes.io/control-plane'] !== undefined)
    .map(({ name }) => name)
    .filter((name) => !cluster.inventory.nodes.some((node) => node.name === name))
  if (joined.length === 0) return null
  const without = `Or drain it and delete it (kubectl delete node ${joined[0]}), run migrate resume, and let it join again afterwards`
  const first = stageAtRest(plan, state) === undefined ? 'Roll this run back, add' : 'Add'
  return new BlockedError(
    `${firstFew(joined)} joined the cluster after the plan was made. The run has to restart K3s there too, and has stopped before: ${ofK3s.title}`,
    {
      next: `${first} the node under "nodes" in the inventory, and run: migrate run. ${without}`,
    },
  )
}
