/**
 * The client's informer can't serve here. It stops at the first lost connection, skips lines that it can't parse, reads answers of
 * any size, and does not tell what a modified object was before.
 */
import { z } from 'zod'
import { FailedError } from '../../base/errors.ts'
import type { KindRef, KubeApi, KubeObject } from './api.ts'
import { KubeError, KubeUnreachableError } from './errors.ts'
import { orElse } from './policy-spec.ts'

/** The API ends each watch after this time and a new one begins. So a dead connection is noticed. */
const watchSeconds = 60
const idleMs = (watchSeconds + 15) * 1000
const retryMs = 1_000

export interface Change {
  verb: 'added' | 'modified' | 'deleted'
  object: KubeObject
  /** A modified object as it was before. */
  before: KubeObject | null
}

const texts = z.record(z.string(), z.string())
const object = z.looseObject({
  metadata: z.looseObject({
    name: z.string(),
    resourceVersion: z.string(),
    namespace: z.string().exactOptional(),
    uid: z.string().exactOptional(),
    labels: texts.exactOptional(),
    annotations: texts.exactOptional(),
  }),
})
const listSchema = z.object({
  metadata: z.object({ resourceVersion: z.string() }),
  items: orElse(z.array(object), []),
})
const eventSchema = z.union([
  z.object({ type: z.enum(['ADDED', 'MODIFIED', 'DELETED']), object }),
  z.object({
    type: z.literal('BOOKMARK'),
    object: z.object({ metadata: z.object({ resourceVersion: z.string() }) }),
  }),
  z.object({ type: z.literal('ERROR'), object: z.object({ code: z.number(), message: z.string().nullish() }) }),
])
const resources = z.object({ resources: z.array(z.object({ name: z.string(), kind: z.string() })) })

interface WatchOptions {
  signal: AbortSignal
  sleep(ms: number, signal: AbortSignal): Promise<void>
  /** Called when the API does not answer. Changes in that time are not lost, but arrive late. */
  onTrouble?: (why: string) => void
}

/**
 * Changes to all objects of a kind, in all namespaces, until the signal is aborted. A watch that ends or breaks is continued. If the
 * API cannot continue it (410), the objects are listed again and compared with the known ones.
 * @throws KubeError when the API does not serve the kind, or does not allow reading it
 */
export async function* changes(api: KubeApi, kind: KindRef, options: WatchOptions): AsyncGenerator<Change> {
  const { signal } = options
  const known = new Map<string, KubeObject>()
  let path: string | undefined
  let version: string | null = null
  let first = true
  while (!signal.aborted) {
    try {
      path ??= await pathOf(api, kind)
      if (version === null) {
        const { status, body } = await api.raw(path)
        if (status !== 200) throw new KubeError(status, `list ${kind.kind}: HTTP ${status}`)
        const list = listSchema.parse(JSON.parse(body))
        const items = list.items.map((item): KubeObject => ({ ...item, ...kind }))
        // The first list has no changes: it is the start.
        if (first) for (const item of items) known.set(keyOf(item), item)
        else yield* compare(known, items)
        first = false
        version = list.metadata.resourceVersion
      }
      const query = `watch=true&allowWatchBookmarks=true&timeoutSeconds=${watchSeconds}&resourceVersion=${version}`
      let isEmpty = true
      for await (const line of api.follow(`${path}?${query}`, { idleMs, signal })) {
        isEmpty = false
        const event = eventSchema.parse(line)
        if (event.type === 'ERROR') throw new KubeError(event.object.code, event.object.message ?? 'the watch ended')
        version = event.object.metadata.resourceVersion
        if (event.type !== 'BOOKMARK') yield apply(known, event.type, { ...event.object, ...kind })
      }
      // So that a watch that ends at once is not repeated without a pause.
      if (isEmpty) await options.sleep(retryMs, signal)
    } catch (error) {
      if (signal.aborted) return
      version = afterError(error, kind, version, options)
      await options.sleep(retryMs, signal).catch(() => {})
    }
  }
}

/** The version from which to continue; null: list the objects again. Throws errors that a new request would not solve. */
function afterError(error: unknown, kind: KindRef, version: string | null, options: WatchOptions): string | null {
  const trouble = (why: string) =>
    options.onTrouble?.(`watching ${kind.kind}: ${why}; changes during the gap were recorded late`)
  if (error instanceof KubeUnreachableError) {
    trouble(error.message)
    return version
  }
  if (error instanceof KubeError && (error.status === 410 || error.status >= 500)) {
    if (error.status !== 410) trouble(error.message)
    return null
  }
  if (error instanceof z.ZodError || error instanceof SyntaxError) {
    trouble('unexpected answer of the API')
    return null
  }
  throw error
}

const keyOf = ({ metadata }: KubeObject) => `${metadata.namespace ?? ''}/${metadata.name}`

function apply(known: Map<string, KubeObject>, type: 'ADDED' | 'MODIFIED' | 'DELETED', item: KubeObject): Change {
  if (type === 'DELETED') {
    known.delete(keyOf(item))
    return { verb: 'deleted', object: item, before: null }
  }
  const before = known.get(keyOf(item)) ?? null
  known.set(keyOf(item), item)
  return { verb: before ? 'modified' : 'added', object: item, before }
}

/** The changes between the known objects and a new list. A recreated object is two changes: deleted and added. */
function* compare(known: Map<string, KubeObject>, items: readonly KubeObject[]): Generator<Change> {
  const now = new Map(items.map((item) => [keyOf(item), item]))
  for (const [key, old] of [...known]) {
    const current = now.get(key)
    if (current?.metadata.uid === old.metadata.uid) continue
    yield apply(known, 'DELETED', old)
  }
  for (const item of items) {
    const old = known.get(keyOf(item))
    if (old && old.metadata.resourceVersion === item.metadata.resourceVersion) continue
    yield apply(known, 'MODIFIED', item)
  }
}

/** The API's path of a kind, from API discovery. */
async function pathOf(api: KubeApi, { apiVersion, kind }: KindRef): Promise<string> {
  const group = apiVersion.includes('/') ? `/apis/${apiVersion}` : `/api/${apiVersion}`
  const { status, body } = await api.raw(group)
  if (status !== 200) throw new KubeError(status, `discovery of ${apiVersion}: HTTP ${status}`)
  const served = resources.parse(JSON.parse(body)).resources
  const found = served.find((one) => one.kind === kind && !one.name.includes('/'))
  if (!found) throw new FailedError(`the API does not serve ${kind} of ${apiVersion}`)
  return `${group}/${found.name}`
}
