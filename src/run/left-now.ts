import { openKube, readOnlyKube } from '../access/kube/client.ts'
import { readKube } from '../access/kube/read.ts'
import { openNodes } from '../access/nodes.ts'
import { Lacking } from '../access/ssh/errors.ts'
import { readExpectedKeys } from '../access/ssh/host-keys.ts'
import { createRedactor } from '../access/ssh/secrets.ts'
import { operatorEnvironment, resolveEndpoint } from '../access/ssh/ssh-config.ts'
import { InputError, MigrateError, nullIfFailed } from '../base/errors.ts'
import { unlessAborted } from '../base/within.ts'
import { collect } from '../collect/collect.ts'
import type { RunState } from '../engine/state.ts'
import { leftByRun } from '../evidence/diagnosis/left-by-run.ts'
import type { Inventory } from '../inventory/schema.ts'
import { type Connections, systemClock } from './connections.ts'

/** Whether a task of the run has failed or was interrupted. Only such a task leaves what it should have taken back. */
export const wasInterrupted = ({ finished, isTakenOver, steps }: RunState): boolean =>
  finished === null &&
  !isTakenOver &&
  [...steps.values()]
    .flatMap(({ tasks }) => [...tasks.values()])
    .flatMap(({ intents }) => intents.slice(-1))
    .some(({ outcome, undo }) => (undo === 'none' ? outcome !== 'done' : undo !== 'undone'))

/** `status` must answer when the cluster does not. */
const patienceMs = 10_000

const nobody = { ask: (prompt: string) => Promise.reject(new InputError(`${prompt} is needed`)) }

async function hasKnownKey(node: Inventory['nodes'][number]): Promise<boolean> {
  try {
    const { accepted, ignoredAuthorities } = readExpectedKeys(await resolveEndpoint(node, operatorEnvironment()))
    return accepted.length + ignoredAuthorities > 0
  } catch (error) {
    // The connection deals with it.
    if (error instanceof MigrateError || error instanceof Lacking) return true
    throw error
  }
}

/**
 * A short look at the cluster, which asks for no password.
 * @returns null where a node's host key is not known: the run's folder is a copy, and the addresses may be those of other machines
 */
export async function glance<Seen>(
  inventory: Pick<Inventory, 'nodes'>,
  read: (cluster: Pick<Connections, 'nodes' | 'kube'>) => Promise<Seen>,
): Promise<Seen | null> {
  const [first] = inventory.nodes
  if (first === undefined || !(await hasKnownKey(first))) return null
  const nodes = openNodes(inventory, { secrets: nobody, redactor: createRedactor(), mode: 'read' })
  const kube = openKube(inventory.nodes.filter(({ role }) => role === 'server').map(({ name }) => nodes.get(name)))
  try {
    return await read({ nodes, kube: readOnlyKube(kube) })
  } finally {
    await Promise.all([kube.close(), nodes.close('stays')])
  }
}

export const leftNow = (inventory: Pick<Inventory, 'nodes'>) =>
  glance(inventory, (cluster) => readLeft(cluster, AbortSignal.timeout(patienceMs)))

/** `unread`: the nodes that could not be read, and `the API`. */
export async function readLeft({ nodes, kube }: Pick<Connections, 'nodes' | 'kube'>, over: AbortSignal) {
  const orNull = <T>(reading: Promise<T>) => unlessAborted(over, reading, () => null).catch(nullIfFailed)
  const readNode = async (name: string) =>
    [name, await orNull(collect(nodes.get(name), ['guards'], { address: name, clock: systemClock }))] as const
  const [api, read] = await Promise.all([orNull(readKube(kube)), Promise.all(nodes.names.map(readNode))])
  return {
    left: leftByRun({
      nodes: Object.fromEntries(read.map(([name, facts]) => [name, facts ?? {}])),
      kube: api ?? { services: [], cronJobs: [], flux: [] },
    }),
    unread: [...read.flatMap(([name, facts]) => (facts ? [] : name)), ...(api?.reachable ? [] : ['the API'])],
  }
}
