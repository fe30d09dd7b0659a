/** What rendered manifests refer to and do not create, and the ports that they take. Pure. */
import { z } from 'zod'
import {
  type ObjectRef,
  objectKinds,
  objectRefSchema,
  onceEach,
  type Port,
  type Reference,
  titleOf,
} from '../values/chart-objects.ts'
import { valueAt } from '../values/value-checks.ts'

export interface Manifest {
  kind: string
  namespace: string
  name: string
  /** Absent for the kinds that refer to nothing. */
  spec?: unknown
}

type Kind = ObjectRef['kind']

/** Kubernetes' fields that name another object, wherever they stand in a spec. */
const kindOfField: Readonly<Record<string, Kind>> = {
  secret: 'Secret',
  secretRef: 'Secret',
  secretKeyRef: 'Secret',
  imagePullSecrets: 'Secret',
  tls: 'Secret',
  configMap: 'ConfigMap',
  configMapRef: 'ConfigMap',
  configMapKeyRef: 'ConfigMap',
  persistentVolumeClaim: 'PersistentVolumeClaim',
  serviceAccountName: 'ServiceAccount',
  priorityClassName: 'PriorityClass',
  runtimeClassName: 'RuntimeClass',
  storageClassName: 'StorageClass',
  ingressClassName: 'IngressClass',
  issuerRef: 'Issuer',
}
/** Without these objects, every pod still starts. */
const dispensableFields = ['imagePullSecrets', 'tls', 'ingressClassName']

const text = z.string().nullish()
const pointerSchema = z.union([
  z.string().transform((name) => ({ name })),
  z.object({
    name: text,
    secretName: text,
    claimName: text,
    kind: text,
    optional: z.boolean().nullish(),
    key: text,
    items: z.array(z.object({ key: z.string() })).nullish(),
  }),
])
type Pointer = Partial<z.output<(typeof pointerSchema.options)[1]>>

/** Maps whose keys anybody may choose. */
const isFreeMap = (field: string): boolean => /(labels|annotations|selector|options|attributes)$/i.test(field)

/** Every field at any depth, with its value. A list counts as each of its items. */
function fieldsIn(value: unknown): [field: string, value: unknown][] {
  if (typeof value !== 'object' || value === null) return []
  return Object.entries(value)
    .filter(([field]) => !isFreeMap(field))
    .flatMap(([field, inner]) => [inner].flat().flatMap((one): [string, unknown][] => [[field, one], ...fieldsIn(one)]))
}

/** The API server makes these itself. */
const isAlwaysThere = ({ kind, name }: ObjectRef): boolean =>
  (kind === 'PriorityClass' && /^system-(node|cluster)-critical$/.test(name)) ||
  (kind === 'ServiceAccount' && name === 'default') ||
  (kind === 'ConfigMap' && name === 'kube-root-ca.crt') ||
  (kind === 'Namespace' && name === 'kube-system')

const nameOf = ({ kind, name }: Manifest): string => `${kind} ${name}`

function referenceAt(field: string, value: unknown, from: Manifest): Reference[] {
  if (!Object.hasOwn(kindOfField, field)) return []
  const pointer: Pointer | undefined = pointerSchema.safeParse(value).data
  if (pointer === undefined || pointer.optional) return []
  // An issuer of another program has another kind, and is left out.
  const kind = (field === 'issuerRef' && pointer.kind) || kindOfField[field]
  const name = pointer.secretName ?? pointer.claimName ?? pointer.name
  const object = objectRefSchema.safeParse({ kind, name, namespace: from.namespace }).data
  if (object === undefined) return []
  return [
    {
      object: objectKinds[object.kind].hasNamespace ? object : { ...object, namespace: null },
      entries: [pointer.key ?? [], pointer.items?.map(({ key }) => key) ?? []].flat(),
      by: nameOf(from),
      ...(dispensableFields.includes(field) && { isDispensable: true }),
    },
  ]
}

function referencesOf(manifest: Manifest): Reference[] {
  const home = objectRefSchema.safeParse({ kind: 'Namespace', namespace: null, name: manifest.namespace }).data
  return [
    ...(home ? [{ object: home, entries: [], by: nameOf(manifest) }] : []),
    ...fieldsIn(manifest.spec).flatMap(([field, value]) => referenceAt(field, value, manifest)),
  ]
}

/** The Secrets that cert-manager writes for a Certificate, and the words of a Job's settings: the chart's Jobs write certificates. */
function madeLaterBy({ kind, spec }: Manifest): unknown[] {
  if (kind === 'Certificate') return [valueAt(spec, 'secretName')]
  if (!kind.endsWith('Job')) return []
  return fieldsIn(spec).flatMap(([field, value]) =>
    ['args', 'value'].includes(field) && typeof value === 'string' ? value.split(/[^\w.-]+/) : [],
  )
}

export function referencesIn(manifests: readonly Manifest[]): Reference[] {
  const created = new Set(
    manifests.flatMap(({ kind, namespace, name }) =>
      [namespace, null].map((one) => titleOf({ kind, namespace: one, name })),
    ),
  )
  const madeLater = new Set(manifests.flatMap(madeLaterBy))
  const isMade = (object: ObjectRef) =>
    isAlwaysThere(object) || created.has(titleOf(object)) || (object.kind === 'Secret' && madeLater.has(object.name))
  return onceEach(manifests.flatMap(referencesOf).filter(({ object }) => !isMade(object)))
}

const portSchema = z.object({ hostPort: z.int().nullish(), nodePort: z.int().nullish(), protocol: text })

/** TCP ports on the nodes. */
export const portsIn = (manifests: readonly Manifest[]): Port[] =>
  manifests.flatMap((manifest) =>
    fieldsIn(manifest.spec).flatMap(([field, value]): Port[] => {
      const { hostPort, nodePort, protocol } = (field === 'ports' && portSchema.safeParse(value).data) || {}
      const port = hostPort || nodePort
      if (!port || (protocol ?? 'TCP') !== 'TCP') return []
      return [{ kind: hostPort ? 'host port' : 'NodePort', port, by: nameOf(manifest) }]
    }),
  )
