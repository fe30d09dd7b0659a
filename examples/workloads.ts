// Imported by longhorn.ts. A plan holds the digest of this file too.
import { type StepContext, z } from 'cni-migrate'

type Kube = StepContext['kube']

/** Holds a workload's replicas while it is scaled down. */
const annotation = 'example.org/replicas-before-migration'

const volumeSchema = z.object({ persistentVolumeClaim: z.object({ claimName: z.string() }).optional() })
const workloadSchema = z.object({
  spec: z.object({
    replicas: z.number().default(1),
    template: z.object({ spec: z.object({ volumes: z.array(volumeSchema).default([]) }) }),
    volumeClaimTemplates: z.array(z.object({ metadata: z.object({ name: z.string() }) })).default([]),
  }),
  status: z.object({ replicas: z.number().default(0) }).prefault({}),
})

export interface Workload {
  kind: string
  namespace: string
  name: string
  replicas: number
  pods: number
  /** Its replicas before it was scaled down. */
  parked: number | null
}

/** The Deployments and StatefulSets that mount a volume of Longhorn. */
export async function usersOfLonghorn(kube: Kube): Promise<Workload[]> {
  const claims = (await kube.list({ apiVersion: 'v1', kind: 'PersistentVolumeClaim' }))
    .filter(
      ({ metadata }) => metadata.annotations?.['volume.kubernetes.io/storage-provisioner'] === 'driver.longhorn.io',
    )
    .map(({ metadata }) => `${metadata.namespace}/${metadata.name}`)
  const found: Workload[] = []
  for (const kind of ['Deployment', 'StatefulSet']) {
    for (const object of await kube.list({ apiVersion: 'apps/v1', kind })) {
      const { name, namespace = '', annotations } = object.metadata
      const { spec, status } = workloadSchema.parse(object)
      const mounted = [
        ...spec.template.spec.volumes.map((volume) => volume.persistentVolumeClaim?.claimName),
        ...spec.volumeClaimTemplates.map(({ metadata }) => `${metadata.name}-${name}-0`),
      ]
      if (!mounted.some((claim) => claims.includes(`${namespace}/${claim}`))) continue
      const parked = annotations?.[annotation] === undefined ? null : Number(annotations[annotation])
      found.push({ kind, namespace, name, replicas: spec.replicas, pods: status.replicas, parked })
    }
  }
  return found
}

/** One request sets both, so a run that is killed never loses the number. */
export async function scale(kube: Kube, { kind, namespace, name }: Workload, replicas: number, parked: number | null) {
  await kube.patch({ apiVersion: 'apps/v1', kind }, name, namespace, {
    metadata: { annotations: { [annotation]: parked === null ? null : String(parked) } },
    spec: { replicas },
  })
}
