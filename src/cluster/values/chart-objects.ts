/** Objects that Cilium needs and its chart does not create, and what the cluster has of them. Nothing of a Secret's content is kept. */
import { z } from 'zod'
import type { KubeApi } from '../../access/kube/api.ts'
import { MigrateError } from '../../base/errors.ts'

const kinds = {
  Namespace: { apiVersion: 'v1' },
  Secret: { apiVersion: 'v1', hasNamespace: true },
  ConfigMap: { apiVersion: 'v1', hasNamespace: true },
  ServiceAccount: { apiVersion: 'v1', hasNamespace: true },
  PersistentVolumeClaim: { apiVersion: 'v1', hasNamespace: true },
  PriorityClass: { apiVersion: 'scheduling.k8s.io/v1' },
  RuntimeClass: { apiVersion: 'node.k8s.io/v1' },
  StorageClass: { apiVersion: 'storage.k8s.io/v1' },
  IngressClass: { apiVersion: 'networking.k8s.io/v1' },
  Issuer: { apiVersion: 'cert-manager.io/v1', hasNamespace: true },
  ClusterIssuer: { apiVersion: 'cert-manager.io/v1' },
  CustomResourceDefinition: { apiVersion: 'apiextensions.k8s.io/v1' },
}
type Kind = keyof typeof kinds
export const objectKinds: Readonly<Record<Kind, { apiVersion: string; hasNamespace?: boolean }>> = kinds

/** It becomes part of a request's path. */
const name = z.string().regex(/^[A-Za-z0-9][\w.-]{0,252}$/, 'expected the name of an object')

export const objectRefSchema = z.object({
  kind: z.enum(Object.keys(kinds) as Kind[]),
  namespace: name.nullable(),
  name,
})
export type ObjectRef = z.infer<typeof objectRefSchema>

/** `Secret kube-system/cilium-ipsec-keys` */
export const titleOf = ({ kind, namespace, name }: Omit<ObjectRef, 'kind'> & { kind: string }): string =>
  `${kind} ${namespace === null ? '' : `${namespace}/`}${name}`

const ofManifest = {
  /** `DaemonSet cilium` */
  by: z.string(),
  /** The key of the values that has the name or the number. Absent: none, or several. */
  path: z.string().exactOptional(),
}

export const referenceSchema = z.object({
  object: objectRefSchema,
  /** The keys that a Secret or a ConfigMap must have. */
  entries: z.array(z.string()),
  /** Every pod starts without it. */
  isDispensable: z.literal(true).exactOptional(),
  ...ofManifest,
})
export type Reference = z.infer<typeof referenceSchema>

/** One reference for each object: the first that a pod depends on, with the entries of all. */
export const onceEach = <One extends Reference>(references: readonly One[]): One[] =>
  [...Map.groupBy(references, ({ object }) => titleOf(object)).values()].flatMap((same) => {
    const first = same.find(({ isDispensable }) => !isDispensable) ?? same[0]
    return first ? [{ ...first, entries: [...new Set(same.flatMap(({ entries }) => entries))] }] : []
  })

export const portSchema = z.object({ kind: z.enum(['host port', 'NodePort']), port: z.int(), ...ofManifest })
export type Port = z.infer<typeof portSchema>

const foundSchema = z.object({
  /** Those of the wanted entries that it lacks. */
  lacks: z.array(z.string()),
  /** The Helm release that deletes it once its chart no longer has it. */
  release: name.exactOptional(),
  /** Of the entry that `reads` names. */
  text: z.string().max(65_536).exactOptional(),
  /** Of a CustomResourceDefinition. */
  versions: z
    .array(z.object({ name, served: z.boolean() }))
    .max(100)
    .exactOptional(),
})

const lookUpSchema = z.object({
  object: objectRefSchema,
  entries: z.array(z.string()),
  /** The entry of a ConfigMap whose text a check needs. */
  reads: z.string().exactOptional(),
  /** null: the cluster lacks it. Absent: the API did not tell. */
  found: foundSchema.nullable().exactOptional(),
})
export type LookUp = z.infer<typeof lookUpSchema>

export const neededSchema = z.array(lookUpSchema)

declare module '../../model/facts/facts.ts' {
  interface Facts {
    /** Absent: nothing was looked up. Reading it again looks up the same objects. */
    needed?: LookUp[]
  }
}

const members = z.record(z.string(), z.unknown()).nullish()
const answerSchema = z.object({
  metadata: z.object({ annotations: members }),
  data: members,
  binaryData: members,
  spec: z.object({ versions: z.unknown().optional() }).nullish(),
})

/** undefined: the answer is not understood. */
function foundIn(answer: unknown, { object, entries, reads }: LookUp): LookUp['found'] {
  const parsed = answerSchema.safeParse(answer).data
  if (parsed === undefined) return undefined
  const { metadata, data, binaryData, spec } = parsed
  const { 'meta.helm.sh/release-name': release, 'helm.sh/resource-policy': policy } = metadata.annotations ?? {}
  return foundSchema.safeParse({
    lacks: entries.filter((entry) => !Object.hasOwn({ ...data, ...binaryData }, entry)),
    ...(name.safeParse(release).success && policy !== 'keep' && { release }),
    ...(object.kind === 'ConfigMap' && reads && typeof data?.[reads] === 'string' && { text: data[reads] }),
    ...(spec?.versions !== undefined && { versions: spec.versions }),
  }).data
}

async function lookUpOne(kube: Pick<KubeApi, 'get'>, { found: _, ...wanted }: LookUp): Promise<LookUp> {
  const { kind, namespace, name } = wanted.object
  try {
    const answer = await kube.get({ apiVersion: objectKinds[kind].apiVersion, kind }, name, namespace ?? undefined)
    const found = answer && foundIn(answer, wanted)
    return { ...wanted, ...(found !== undefined && { found }) }
  } catch (error) {
    if (!(error instanceof MigrateError)) throw error
    return wanted
  }
}

/** The usual values need fewer than ten. Any beyond these stay unknown. */
const mostLookUps = 100

export const lookUp = (kube: Pick<KubeApi, 'get'>, wanted: readonly LookUp[]): Promise<LookUp[]> =>
  Promise.all(wanted.slice(0, mostLookUps).map((one) => lookUpOne(kube, one)))

/** An entry of a ConfigMap from which Cilium takes a setting. Empty: these are no names. */
export function settingIn(name: unknown, reads: unknown): LookUp[] {
  const object = objectRefSchema.safeParse({ kind: 'ConfigMap', namespace: 'kube-system', name }).data
  return object && typeof reads === 'string' && reads !== '' ? [{ object, entries: [], reads }] : []
}

/** undefined: nobody asked for this object with these entries. Saved facts may be of other values. */
export const answerTo = (
  needed: readonly LookUp[] | undefined,
  { object, entries, reads }: LookUp,
): LookUp | undefined =>
  needed?.find(
    (one) =>
      titleOf(one.object) === titleOf(object) &&
      one.reads === reads &&
      entries.every((entry) => one.entries.includes(entry)),
  )
