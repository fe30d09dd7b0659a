/**
 * Finds objects that K3s has made from a manifest, and that somebody has edited or deleted since. Only names leave this file,
 * because such an object may be a Secret.
 */

import { createHash } from 'node:crypto'
import { isDeepStrictEqual } from 'node:util'
import { gunzipSync } from 'node:zlib'
import { z } from 'zod'
import type { KindRef, KubeApi, KubeObject } from '../../access/kube/api.ts'
import { KubeError, KubeUnreachableError } from '../../access/kube/errors.ts'
import { unlessThrown } from '../../base/errors.ts'
import { isMembers } from '../../base/files/yaml-value.ts'
import { parseJson } from '../../base/nesting.ts'
import { addonOf, packaged } from '../k3s/manifests.ts'

export const editedObjectsSchema = z.object({
  /** `what` is such as `ConfigMap kube-system/coredns`. `fields` are those that the manifest would set back. */
  found: z.array(z.object({ what: z.string(), addon: z.string(), fields: z.array(z.string()) })),
  /**
   * How many objects an Addon has of each kind that it has applied. The kind `Addon`, with 0: nothing is left of a usual add-on, or
   * K3s never made it. Absent: no Addon, or not read.
   */
  owned: z.array(z.object({ addon: z.string(), kind: z.string(), count: z.number() })).exactOptional(),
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

const child = (value: unknown, key: string): unknown =>
  isMembers(value) && Object.hasOwn(value, key) ? value[key] : undefined

/** Whether the live value is known to have all that was applied. The API adds defaults, and leaves out empty values. */
function stillHas(live: unknown, applied: unknown): boolean {
  if (Array.isArray(applied))
    return (
      applied.length === 0 ||
      (Array.isArray(live) && live.length === applied.length && applied.every((one, at) => stillHas(live[at], one)))
    )
  if (isMembers(applied)) return Object.entries(applied).every(([key, value]) => stillHas(child(live, key), value))
  if (typeof applied === 'string' && Buffer.byteLength(applied) >= recordedBytes) return false
  return applied === null || live === applied || (live === undefined && !applied)
}

/** One step of a path in `managedFields`: `f:NAME` is a field, and `k:{"name":"a"}` is the item of a list with those keys. */
function stepInto(value: unknown, step: string): unknown {
  if (step.startsWith('f:')) return child(value, step.slice(2))
  const keys = step.startsWith('k:') ? unlessThrown(() => parseJson(step.slice(2))) : undefined
  if (!isMembers(keys) || !Array.isArray(value)) return undefined
  // A key may be a default that the manifest leaves out, such as a port's protocol.
  return value.find((item) => Object.entries(keys).every(([key, wanted]) => (child(item, key) ?? wanted) === wanted))
}

const pathsIn = (fields: unknown): string[][] =>
  Object.entries(isMembers(fields) ? fields : {}).flatMap(([step, below]) => {
    const deeper = pathsIn(below)
    return deeper.length === 0 ? [[step]] : deeper.map((path) => [step, ...path])
  })

const writers = z.object({
  managedFields: z.array(z.object({ manager: z.string().nullish(), fieldsV1: z.unknown().optional() })),
})

const ownerOf = ({ metadata: { annotations = {} } }: KubeObject): string | undefined =>
  annotations[`${mark}/owner-gvk`]?.endsWith('Kind=Addon') ? annotations[`${mark}/owner-name`] : undefined

/** The paths of what was applied, is not empty, and is missing. The items of a list are known by their names. */
function missingFrom(live: unknown, applied: unknown): string[][] {
  if (live === undefined) return stillHas(live, applied) ? [] : [[]]
  if (Array.isArray(applied) && Array.isArray(live))
    return applied.flatMap((item) => {
      const name = child(item, 'name')
      if (name === undefined) return []
      const same = live.find((one) => child(one, 'name') === name)
      return missingFrom(same, item)
    })
  return Object.entries(isMembers(applied) ? applied : {}).flatMap(([key, value]) =>
    key.startsWith(mark) ? [] : missingFrom(child(live, key), value).map((path) => [key, ...path]),
  )
}

/** Only for K3s' own manifests. In others, the API may have dropped a field that it does not know, which looks the same. */
const deletedFields = (object: KubeObject, applied: unknown): string[] =>
  (packaged.some((path) => addonOf(path) === ownerOf(object)) ? missingFrom(object, applied) : [])
    .map((path) => path.join('.'))
    .filter((field) => !/^(status|metadata\.(?!labels|annotations))/.test(field))

/** The fields of the manifest that somebody else than K3s has written last, with another value, or has deleted. */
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
  return [...new Set([...edited.map(named), ...deletedFields(object, applied)])]
}

/** An Addon lists the kinds of its objects like this: `/v1, Kind=ConfigMap;apps/v1, Kind=Deployment`. */
function kindsOf(addons: readonly KubeObject[]): KindRef[] {
  const listed = addons.flatMap(({ metadata }) => metadata.annotations?.['addon.k3s.cattle.io/gvks']?.split(';') ?? [])
  return [...new Set(listed)].flatMap((text) => {
    const [, apiVersion, kind] = /^\/?((?:[a-z0-9][a-z0-9.-]*\/)?[a-z0-9]+), Kind=(\w+)$/.exec(text) ?? []
    return apiVersion && kind ? [{ apiVersion, kind }] : []
  })
}

/** wrangler's label on the objects of this Addon: objectSetHash in its pkg/apply/desiredset_apply.go. */
const hashOf = ({ metadata: { name, namespace = 'kube-system' } }: KubeObject): string =>
  createHash('sha1').update(`k3s.cattle.io/v1, Kind=Addon${name}${namespace}`).digest('hex')

/** A Job or a Pod goes by itself. Several manifests often have the same Namespace, and only the last one owns it. */
const goesUnasked = ['Job', 'Pod', 'Namespace']
/** The add-ons that run something. K3s makes each that is not disabled or skipped, and always `rolebindings`. */
const usualAddons = ['coredns', 'local-storage', 'metrics-server-deployment', 'traefik']

export async function readEditedObjects(api: KubeApi): Promise<EditedObjects> {
  const [found, incomplete]: [EditedObjects['found'], string[]] = [[], []]
  /** `isAll`: the API has this kind, and no further object of it. */
  const list = async (kind: KindRef, only: { labelSelector?: string } = {}) => {
    try {
      const objects = await api.list(kind, { ...only, most: mostObjects, mustBeServed: true })
      return { objects, isAll: objects.length < mostObjects }
    } catch (error) {
      if (!(error instanceof KubeError || error instanceof KubeUnreachableError)) throw error
      if (!(error instanceof KubeError && error.status === 404)) incomplete.push(kind.kind)
      return { objects: [], isAll: false }
    }
  }
  const { objects: addons, isAll } = await list({ apiVersion: 'k3s.cattle.io/v1', kind: 'Addon' })
  if (addons.length >= mostObjects) incomplete.push('Addon')
  const known = new Set<string | undefined>(addons.map(({ metadata }) => metadata.name))
  const counted: NonNullable<EditedObjects['owned']> = []
  const uncounted = new Set<string>()
  for (const kind of kindsOf(addons)) {
    const owners = addons.filter((addon) => kindsOf([addon]).some((one) => isDeepStrictEqual(one, kind)))
    // This also finds what a deleted Addon has left. But Rancher and Fleet put the same label on their own objects.
    let listed = await list(kind, { labelSelector: `${mark}/hash` })
    for (const object of listed.objects) known.add(ownerOf(object))
    if (listed.objects.length >= mostObjects)
      listed = await list(kind, { labelSelector: `${mark}/hash in (${owners.map(hashOf).join(',')})` })
    if (listed.objects.length >= mostObjects) incomplete.push(kind.kind)
    for (const object of listed.objects) {
      const [{ name, namespace }, addon] = [object.metadata, ownerOf(object)]
      const fields = addon ? editedFields(object) : []
      if (addon && fields.length > 0)
        found.push({ what: `${kind.kind} ${namespace ? `${namespace}/` : ''}${name}`, addon, fields })
    }
    if (goesUnasked.includes(kind.kind)) continue
    const byOwner = Map.groupBy(listed.objects, ownerOf)
    for (const name of owners.map(({ metadata }) => metadata.name))
      if (listed.isAll) counted.push({ addon: name, kind: kind.kind, count: byOwner.get(name)?.length ?? 0 })
      else uncounted.add(`${name} ${kind.kind}`)
  }
  // A file counts kinds of one name together, such as Traefik's IngressRoutes of two API groups. A part of that sum would look too small.
  const owned = counted.filter(({ addon, kind, count }) => count === 0 || !uncounted.has(`${addon} ${kind}`))
  if (isAll && known.has('rolebindings'))
    owned.push(...usualAddons.filter((addon) => !known.has(addon)).map((addon) => ({ addon, kind: 'Addon', count: 0 })))
  return { found, ...(owned.length > 0 && { owned }), incomplete }
}
