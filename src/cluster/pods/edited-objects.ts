/**
 * Finds objects that K3s has made from a manifest, and that somebody has edited since. Only names leave this file, because
 * such an object may be a Secret.
 */
import { gunzipSync } from 'node:zlib'
import { z } from 'zod'
import type { KindRef, KubeApi, KubeObject } from '../../access/kube/api.ts'
import { KubeError, KubeUnreachableError } from '../../access/kube/errors.ts'
import { unlessThrown } from '../../base/errors.ts'
import { parseJson } from '../../base/nesting.ts'

export const editedObjectsSchema = z.object({
  /** `what` is such as `ConfigMap kube-system/coredns`. `fields` are those that the manifest would set back. */
  found: z.array(z.object({ what: z.string(), addon: z.string(), fields: z.array(z.string()) })),
  /** Kinds that could not be read, or have too many objects. */
  incomplete: z.array(z.string()),
})
type EditedObjects = z.infer<typeof editedObjectsSchema>

/** Objects of each kind. */
const mostObjects = 2_000
const mostAppliedBytes = 4 * 1024 ** 2
/** K3s applies manifests with Rancher's library wrangler, which leaves these labels and annotations. */
const mark = 'objectset.rio.cattle.io'
/** wrangler's record of what it applied has only the first 64 bytes of each text. */
const recordedBytes = 64

const isMap = (value: unknown): value is Record<string, unknown> =>
  typeof value === 'object' && value !== null && !Array.isArray(value)
const child = (value: unknown, key: string): unknown =>
  isMap(value) && Object.hasOwn(value, key) ? value[key] : undefined

/** Whether the live value is known to have all that was applied. The API adds defaults, and leaves out empty values. */
function stillHas(live: unknown, applied: unknown): boolean {
  if (Array.isArray(applied))
    return (
      applied.length === 0 ||
      (Array.isArray(live) && live.length === applied.length && applied.every((one, at) => stillHas(live[at], one)))
    )
  if (isMap(applied)) return Object.entries(applied).every(([key, value]) => stillHas(child(live, key), value))
  if (typeof applied === 'string' && Buffer.byteLength(applied) >= recordedBytes) return false
  return applied === null || live === applied || (live === undefined && !applied)
}

/** One step of a path in `managedFields`: `f:NAME` is a field, and `k:{"name":"a"}` is the item of a list with those keys. */
function stepInto(value: unknown, step: string): unknown {
  if (step.startsWith('f:')) return child(value, step.slice(2))
  const keys = step.startsWith('k:') ? unlessThrown(() => parseJson(step.slice(2))) : undefined
  if (!isMap(keys) || !Array.isArray(value)) return undefined
  // A key may be a default that the manifest leaves out, such as a port's protocol.
  return value.find((item) => Object.entries(keys).every(([key, wanted]) => (child(item, key) ?? wanted) === wanted))
}

const pathsIn = (fields: unknown): string[][] =>
  Object.entries(isMap(fields) ? fields : {}).flatMap(([step, below]) => {
    const deeper = pathsIn(below)
    return deeper.length === 0 ? [[step]] : deeper.map((path) => [step, ...path])
  })

const writers = z.object({
  managedFields: z.array(z.object({ manager: z.string().nullish(), fieldsV1: z.unknown().optional() })),
})

/** The fields that are in the manifest, and that somebody else than K3s has written last, with another value. */
export function editedFields(object: KubeObject): string[] {
  const packed = Buffer.from(object.metadata.annotations?.[`${mark}/applied`] ?? '', 'base64')
  const applied = unlessThrown(() => parseJson(gunzipSync(packed, { maxOutputLength: mostAppliedBytes }).toString()))
  const all = writers.safeParse(object.metadata).data?.managedFields ?? []
  const writtenBy = (isK3s: boolean) =>
    all.flatMap(({ manager, fieldsV1 }) => (/^deploy@/.test(manager ?? '') === isK3s ? pathsIn(fieldsV1) : []))
  const ofK3s = new Set(writtenBy(true).map((path) => JSON.stringify(path)))
  const edited = writtenBy(false).filter((path) => {
    if (path[0] === 'f:status' || ofK3s.has(JSON.stringify(path))) return false
    const inManifest = path.reduce(stepInto, applied)
    return inManifest !== undefined && !stillHas(path.reduce<unknown>(stepInto, object), inManifest)
  })
  const named = (path: string[]) => path.flatMap((step) => (step.startsWith('f:') ? step.slice(2) : [])).join('.')
  return [...new Set(edited.map(named))]
}

/** An Addon lists the kinds of its objects like this: `/v1, Kind=ConfigMap;apps/v1, Kind=Deployment`. */
function kindsOf(addons: readonly KubeObject[]): KindRef[] {
  const listed = addons.flatMap(({ metadata }) => metadata.annotations?.['addon.k3s.cattle.io/gvks']?.split(';') ?? [])
  return [...new Set(listed)].flatMap((text) => {
    const [, apiVersion, kind] = /^\/?((?:[a-z0-9][a-z0-9.-]*\/)?[a-z0-9]+), Kind=(\w+)$/.exec(text) ?? []
    return apiVersion && kind ? [{ apiVersion, kind }] : []
  })
}

export async function readEditedObjects(api: KubeApi): Promise<EditedObjects> {
  const edited: EditedObjects = { found: [], incomplete: [] }
  const list = async (kind: KindRef, only: { labelSelector?: string } = {}): Promise<KubeObject[]> => {
    try {
      const objects = await api.list(kind, { ...only, most: mostObjects })
      if (objects.length >= mostObjects) edited.incomplete.push(kind.kind)
      return objects
    } catch (error) {
      if (!(error instanceof KubeError || error instanceof KubeUnreachableError)) throw error
      if (!(error instanceof KubeError && error.status === 404)) edited.incomplete.push(kind.kind)
      return []
    }
  }
  for (const kind of kindsOf(await list({ apiVersion: 'k3s.cattle.io/v1', kind: 'Addon' })))
    for (const object of await list(kind, { labelSelector: `${mark}/hash` })) {
      const { name, namespace, annotations = {} } = object.metadata
      const addon = annotations[`${mark}/owner-gvk`]?.endsWith('Kind=Addon') && annotations[`${mark}/owner-name`]
      const fields = addon ? editedFields(object) : []
      if (addon && fields.length > 0)
        edited.found.push({ what: `${kind.kind} ${namespace ? `${namespace}/` : ''}${name}`, addon, fields })
    }
  return edited
}
