/** What `step` and `check` share: where their functions run, and what these get. */
import { z } from 'zod'
import type { KubeApi } from '../access/kube/api.ts'
import type { Command, Nodes } from '../access/ssh/node.ts'
import { createRedactor } from '../access/ssh/secrets.ts'
import { FailedError, MigrateError, messageOf } from '../base/errors.ts'
import { CLUSTER, type Clock, type Target } from '../engine/model.ts'
import type { Inventory } from '../inventory/schema.ts'
import type { Facts } from '../model/facts/facts.ts'
import { at, mistake, placeOf } from './place.ts'
import { type Shell, shellOn } from './shell.ts'

/** Once for the cluster, on every node, on those of a role, or on the named ones. */
export type On = 'cluster' | 'nodes' | 'servers' | 'agents' | readonly string[]

export const onSchema = z.union([z.enum(['cluster', 'nodes', 'servers', 'agents']), z.array(z.string())], {
  error: "expected 'cluster', 'nodes', 'servers', 'agents' or a list of node names",
})

export const timeoutSchema = z
  .int()
  .min(1000)
  .max(24 * 3_600_000)

/** What the functions of a step or check get. */
export interface StepContext {
  /** Runs a command on `node`. */
  readonly $: Shell
  /** The Kubernetes API, through a server. While `read` or a check runs, it refuses to change anything. */
  readonly kube: Pick<KubeApi, 'get' | 'list' | 'create' | 'patch' | 'replace' | 'delete'>
  /** The node's name. With `on: 'cluster'`, the lifeboat's. */
  readonly node: string
  /** Aborted when the time is up. Pass it to `fetch`. */
  readonly signal: AbortSignal
}

export interface Access {
  inventory: Pick<Inventory, 'lifeboat'>
  nodes: Nodes
  kube: KubeApi
  clock: Clock
}

export function targetsOf(on: On, facts: Facts, place: string | undefined): Target[] {
  if (on === 'cluster') return [CLUSTER]
  const nodes = Object.values(facts.nodes)
  if (typeof on === 'string')
    return nodes.filter(({ unit }) => on === 'nodes' || on === `${unit.role}s`).map(({ name }) => name)
  const known = [...Object.keys(facts.nodes), ...Object.keys(facts.silent ?? {})]
  const unknown = on.find((name) => !known.includes(name))
  if (unknown === undefined) return [...new Set(on)]
  throw mistake(place, `on: the inventory has no node "${unknown}"`, `Name nodes of the inventory: ${known.join(', ')}`)
}

interface Call {
  target: Target
  mode: Command['mode']
  timeoutMs: number
  signal?: AbortSignal
}

/** Reading is repeated, and a plan waits for it. */
export const readLimitMs = 30_000

/**
 * Calls a function of a person's step. Once it has ended or its time is up, it can reach the cluster no longer.
 * @throws MigrateError, whatever the function throws, with secrets masked
 */
export async function callOn<Result>(
  { inventory, nodes, kube, clock }: Access,
  { target, mode, timeoutMs, signal: outer }: Call,
  code: (context: StepContext) => Result | Promise<Result>,
): Promise<Result> {
  const over = new AbortController()
  const signal = AbortSignal.any([over.signal, ...(outer === undefined ? [] : [outer])])
  const deadlineMs = clock.nowMs() + timeoutMs
  const node = target === CLUSTER ? inventory.lifeboat : target
  const { $, settle } = shellOn(nodes.get(node), { mode, signal, remainingMs: () => deadlineMs - clock.nowMs() })
  const work = async (): Promise<Result> => {
    const result = await code({ $, kube: gated(kube, mode, signal), node, signal })
    await settle()
    return result
  }
  const late = async (): Promise<never> => {
    await clock.sleep(timeoutMs, over.signal)
    throw Object.assign(new FailedError(`no answer within ${Math.round(timeoutMs / 1000)} s`), { inDoubt: true })
  }
  try {
    return await Promise.race([work(), late()])
  } catch (error) {
    if (error instanceof MigrateError) throw error
    // `fetch` names the reason only in its cause.
    const cause = error instanceof Error && error.cause instanceof Error ? `: ${error.cause.message}` : ''
    throw new FailedError(at(placeOf(error), createRedactor().mask(`${messageOf(error)}${cause}`)))
  } finally {
    over.abort()
  }
}

function gated(kube: KubeApi, mode: Command['mode'], signal: AbortSignal): StepContext['kube'] {
  const through =
    <Args extends unknown[], Result>(name: string, request: (...args: Args) => Promise<Result>) =>
    async (...args: Args): Promise<Result> => {
      signal.throwIfAborted()
      if (mode === 'read' && name !== 'get' && name !== 'list')
        throw mistake(placeOf(), `kube.${name} is refused while reading`, "Change things in a step's apply or undo")
      return await request.apply(kube, args)
    }
  return {
    get: through('get', kube.get),
    list: through('list', kube.list),
    create: through('create', kube.create),
    patch: through('patch', kube.patch),
    replace: through('replace', kube.replace),
    delete: through('delete', kube.delete),
  }
}
