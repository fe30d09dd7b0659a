/** Objects that are switched off by one field, and remember its former value themselves. */
import { isDeepStrictEqual } from 'node:util'
import { z } from 'zod'
import type { KubeApi, KubeObject } from '../../access/kube/api.ts'
import { FailedError } from '../../base/errors.ts'
import { valueAt } from '../../cluster/values/value-checks.ts'
import type { TaskContext } from '../../engine/model.ts'
import { HopelessError, waitFor } from '../../model/steps/wait-for.ts'
import type { World } from '../../model/steps/world.ts'
import { formerAnnotation, kinds, type Named, noNode, titleOf } from './names.ts'

export const switches = {
  Deployment: { kind: kinds.deployment, path: 'spec.replicas', off: 0 },
  DaemonSet: { kind: kinds.daemonSet, path: 'spec.template.spec.nodeSelector', off: { [noNode]: 'true' } },
  L2Advertisement: {
    kind: kinds.advertisement,
    path: 'spec.nodeSelectors',
    off: [{ matchLabels: { [noNode]: 'true' } }],
  },
} as const

export interface Switched extends Named {
  kind: keyof typeof switches
}

const isMarked = ({ metadata }: KubeObject): boolean => metadata.annotations?.[formerAnnotation] !== undefined

/** Flux or Helm may have set the field again, and left our annotation. Then it is on. */
export function isOff(object: KubeObject): boolean {
  const { path, off } = switches[object.kind as Switched['kind']]
  const now = valueAt(object, path)
  return isMarked(object) && (object.kind === 'DaemonSet' ? noNode in Object(now) : isDeepStrictEqual(now, off))
}

/** What the field held before. null: it was not set. */
export function formerOf({ kind, metadata }: KubeObject): unknown {
  try {
    return JSON.parse(metadata.annotations?.[formerAnnotation] ?? '')
  } catch {
    throw new FailedError(`${kind} ${metadata.name}: the annotation ${formerAnnotation} is not JSON`)
  }
}

/** @throws HopelessError when it is gone */
export async function existing(kube: KubeApi, { kind, namespace, name }: Switched): Promise<KubeObject> {
  const object = await kube.get(switches[kind].kind, name, namespace)
  if (object !== null) return object
  throw new HopelessError(`the ${kind} ${titleOf({ namespace, name })} no longer exists`, {
    next: 'create that object again first',
  })
}

async function set(kube: KubeApi, { kind, namespace, name }: Switched, value: unknown, former: string | null) {
  const field = switches[kind].path.split('.').reduceRight((inner, key) => ({ [key]: inner }), value) as object
  await kube.patch(switches[kind].kind, name, namespace, {
    ...field,
    metadata: { annotations: { [formerAnnotation]: former } },
  })
}

export async function switchOff(kube: KubeApi, which: Switched): Promise<void> {
  const object = await existing(kube, which)
  const { path, off } = switches[which.kind]
  if (!isOff(object)) await set(kube, which, off, JSON.stringify(valueAt(object, path) ?? null))
}

export async function switchOn(kube: KubeApi, which: Switched): Promise<void> {
  const object = await existing(kube, which)
  if (!isMarked(object)) return
  const former = isOff(object) ? formerOf(object) : (valueAt(object, switches[which.kind].path) ?? null)
  // A patch merges maps, so our key must be named to go.
  await set(kube, which, which.kind === 'DaemonSet' && former ? { [noNode]: null } : former, null)
}

const count = z.number().default(0)
const workloadSchema = z.object({
  metadata: z.object({ generation: count }),
  spec: z.object({ selector: z.object({ matchLabels: z.record(z.string(), z.string()) }) }),
  status: z
    .object({ observedGeneration: count, readyReplicas: count, numberReady: count, desiredNumberScheduled: count })
    .prefault({}),
})

async function readWorkload(kube: KubeApi, which: Switched) {
  const workload = workloadSchema.safeParse(await existing(kube, which)).data
  if (workload === undefined) throw new HopelessError(`the ${which.kind} ${titleOf(which)} has an unknown format`)
  return workload
}

/** A status stops counting a pod as soon as it is told to end, so the pods are listed. */
export const waitUntilStopped = (world: World, which: Switched, task: TaskContext): Promise<void> =>
  waitFor(world, task, `${titleOf(which)} to stop`, async () => {
    const { matchLabels } = (await readWorkload(world.kube, which)).spec.selector
    const labelSelector = Object.entries(matchLabels)
      .map((label) => label.join('='))
      .join(',')
    const pods = await world.kube.list(kinds.pod, { namespace: which.namespace, labelSelector })
    const running = pods.find((pod) => !['Succeeded', 'Failed'].includes(String(valueAt(pod, 'status.phase'))))
    return running === undefined ? null : `its pod ${running.metadata.name} is still there`
  })

export const waitUntilReady = (world: World, which: Switched, task: TaskContext): Promise<void> =>
  waitFor(world, task, `${titleOf(which)} to start`, async () => {
    const { metadata, status } = await readWorkload(world.kube, which)
    if (status.observedGeneration < metadata.generation) return 'Kubernetes has not seen the change yet'
    // One pod of a Deployment does all the work, and another may have no node to run on.
    const [ready, needed] =
      which.kind === 'DaemonSet' ? [status.numberReady, status.desiredNumberScheduled] : [status.readyReplicas, 1]
    return ready >= needed ? null : `${ready} of ${needed} pods are ready`
  })
