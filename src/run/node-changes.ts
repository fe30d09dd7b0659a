/** Notices nodes that come or go during a move in place. Waiting would neither bring one along nor back. */
import type { KubeApi, KubeObject } from '../access/kube/api.ts'
import { BlockedError, MigrateError } from '../base/errors.ts'
import { within } from '../base/within.ts'
import { type Clock, type FactsReader, isBlocking } from '../engine/model.ts'
import { isInForce, type RunState } from '../engine/state.ts'
import type { Inventory } from '../inventory/schema.ts'
import type { Facts } from '../model/facts/facts.ts'
import { newcomers } from '../moves/in-place/newcomers.ts'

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
  try {
    return await within(clock, patienceMs, nodes)
  } catch (error) {
    if (error instanceof MigrateError) return null
    throw error
  }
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

const haveKeepers = (state: RunState): boolean =>
  state.steps.get('keeper')?.status === 'done' && !isInForce(state, 'keeper-gone')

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
