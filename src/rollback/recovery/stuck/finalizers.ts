import { FailedError } from '../../../base/errors.ts'
import { CLUSTER, type Operation } from '../../../engine/model.ts'
import type { Facts } from '../../../model/facts/facts.ts'
import { backUpObject } from '../../../model/steps/backups.ts'
import { firstFew } from '../../../model/steps/finding.ts'
import { waitFor } from '../../../model/steps/wait-for.ts'
import type { World } from '../../../model/steps/world.ts'
import { readStuck } from './read.ts'
import {
  type HeldObject,
  heldByFinalizers,
  isBuiltIn,
  isEmpty,
  stuckNamespaces,
  titleOf,
  withObjects,
} from './stuck.ts'

const reads = ['stuck', 'kube', 'sandboxes', 'containers'] as const

/** Whether a finalizer may be removed. Nothing shows whether its controller is gone, so only the owner can say. */
export type MayRemove = (finalizer: string) => boolean

interface FinalizersChange {
  objects: HeldObject[]
}

/** The finalizers of a change that are still there, and that still can be removed. */
function stillHeld(facts: Facts, change: FinalizersChange): HeldObject[] {
  const now = new Map(heldByFinalizers(facts).map((object) => [object.uid, object]))
  return change.objects.flatMap((object) => {
    const finalizers = object.finalizers.filter((one) => now.get(object.uid)?.finalizers.includes(one))
    return finalizers.length === 0 ? [] : [{ ...object, finalizers }]
  })
}

type Held = Pick<HeldObject, 'apiVersion' | 'kind' | 'name' | 'uid' | 'finalizers'> & { namespace?: string }

async function removeFinalizers(world: World, { finalizers, ...object }: Held): Promise<void> {
  const kind = { apiVersion: object.apiVersion, kind: object.kind }
  const found = await world.kube.get(kind, object.name, object.namespace)
  if (found === null || found.metadata.uid !== object.uid) return
  const rest = (found.metadata.finalizers ?? []).filter((one) => !finalizers.includes(one))
  // With the version, the API refuses the patch if somebody changed the object since it was read.
  const { resourceVersion } = found.metadata
  await world.kube.patch(kind, object.name, object.namespace, { metadata: { resourceVersion, finalizers: rest } })
}

/** Removes finalizers whose controller is gone, from objects that are being deleted and wait for nothing else. */
export const stuckFinalizersRemoved: Operation<Facts, World, MayRemove, FinalizersChange> = {
  name: 'kube.stuck-finalizers-removed',
  reads,
  diff(facts, _target, mayRemove) {
    const objects = heldByFinalizers(facts).filter(({ finalizers }) => finalizers.every(mayRemove))
    return objects.length === 0 ? null : { objects }
  },
  predict(facts, _target, { objects }) {
    const removed = new Map(objects.map(({ uid, finalizers }) => [uid, finalizers]))
    return withObjects(facts, (object) => {
      const gone = removed.get(object.uid)
      if (gone === undefined) return object
      const finalizers = object.finalizers.filter((one) => !gone.includes(one))
      return finalizers.length === 0 ? [] : { ...object, finalizers }
    })
  },
  mayShrink: true,
  fingerprint: ({ objects }) =>
    objects.map((object) => `${titleOf(object)} ${object.uid}: ${[...object.finalizers].sort().join(', ')}`).sort(),
  render: ({ objects }) => ({
    summary: `remove the finalizers of ${objects.length} ${objects.length === 1 ? 'object' : 'objects'}, so that Kubernetes can delete ${objects.length === 1 ? 'it' : 'them'}`,
    notes: objects.map((object) => `${titleOf(object)} (${object.apiVersion}): ${object.finalizers.join(', ')}`),
  }),
  async apply(world, _target, change) {
    // The nodes are asked again: by now a pod may run.
    const facts = await world.look(reads)
    if (facts.stuck?.error) throw new FailedError(`the API does not answer: ${facts.stuck.error}`)
    for (const object of stillHeld(facts, change)) {
      await backUpObject(world, CLUSTER, object)
      await removeFinalizers(world, object)
    }
  },
  verify: (world, _target, change, task) =>
    waitFor(world, task, 'the objects to be deleted', async () => {
      const facts = await world.look(reads)
      if (facts.stuck === undefined || facts.stuck.error !== null)
        return `the API does not answer: ${facts.stuck?.error ?? ''}`
      const left = stillHeld(facts, change)
      return left.length === 0 ? null : firstFew(left.map(titleOf))
    }),
  undo: {
    impossible:
      "a deleted object cannot be restored. The manifest is in the run's folder, under backups/cluster/objects, so that you can create it again",
  },
}

interface NamespacesChange {
  namespaces: {
    name: string
    uid: string
    /** All of `spec.finalizers`. */
    specFinalizers: string[]
    /** Those of `metadata.finalizers` whose controller is gone. */
    finalizers: string[]
    conditions: string[]
  }[]
}
type Namespace = NamespacesChange['namespaces'][number]

/** Those of a namespace that are not of Kubernetes or K3s. */
export const foreignFinalizers = ({ specFinalizers, finalizers }: Pick<Namespace, 'specFinalizers' | 'finalizers'>) =>
  [...specFinalizers, ...finalizers].filter((one) => !isBuiltIn(one))

const namespaceKind = { apiVersion: 'v1', kind: 'Namespace' }

/** The namespace controller tries again within a minute. */
const controllersTryMs = 75_000

const exists = async ({ kube }: World, { name, uid }: Namespace): Promise<boolean> =>
  (await kube.get(namespaceKind, name))?.metadata.uid === uid

async function isDeletedByController(world: World, namespace: Namespace): Promise<boolean> {
  const endMs = world.clock.nowMs() + controllersTryMs
  while (world.clock.nowMs() < endMs) {
    if (!(await exists(world, namespace))) return true
    await world.clock.sleep(2_000)
  }
  return false
}

async function finalize(world: World, namespace: Namespace): Promise<void> {
  const now = (await readStuck(world.kube)).namespaces.find(({ uid }) => uid === namespace.uid)
  if (now === undefined || !isEmpty(now)) return
  const { name } = namespace
  await backUpObject(world, CLUSTER, { apiVersion: 'v1', plural: 'namespaces', namespace: null, name })
  if (now.finalizers.some((one) => namespace.finalizers.includes(one)))
    await removeFinalizers(world, { ...namespaceKind, ...namespace })
  const found = await world.kube.get(namespaceKind, name)
  if (found?.metadata.uid !== namespace.uid) return
  const left = now.specFinalizers.filter((one) => !namespace.specFinalizers.includes(one))
  await world.kube.finalize({ ...found, spec: { finalizers: left } })
}

/** Removes the finalizers of stuck namespaces that are empty, unless their controller deletes them first. */
export const stuckNamespacesFinalized: Operation<Facts, World, MayRemove, NamespacesChange> = {
  name: 'kube.stuck-namespaces-finalized',
  reads: ['stuck', 'kube'],
  diff(facts, _target, mayRemove) {
    const namespaces = stuckNamespaces(facts)
      .filter((namespace) => isEmpty(namespace) && foreignFinalizers(namespace).every(mayRemove))
      .map(({ name, uid, specFinalizers, finalizers, conditions }) => ({
        name,
        uid,
        specFinalizers,
        finalizers: finalizers.filter((one) => !isBuiltIn(one)),
        conditions: conditions.map(({ type, message }) => `${type}: ${message}`),
      }))
    return namespaces.length === 0 ? null : { namespaces }
  },
  predict(facts, _target, change) {
    if (!facts.stuck) return facts
    const gone = new Set(change.namespaces.map(({ uid }) => uid))
    const namespaces = facts.stuck.namespaces.filter(({ uid }) => !gone.has(uid))
    return { ...facts, stuck: { ...facts.stuck, namespaces } }
  },
  mayShrink: true,
  fingerprint: (change) =>
    change.namespaces
      .map(
        ({ name, uid, specFinalizers, finalizers }) => `${name} ${uid}: ${[...specFinalizers, ...finalizers].sort()}`,
      )
      .sort(),
  render: ({ namespaces }) => ({
    summary: `finalize ${namespaces.length} empty ${namespaces.length === 1 ? 'namespace' : 'namespaces'}, unless the namespace controller does it first`,
    notes: namespaces.map(({ name, specFinalizers, finalizers, conditions }) =>
      [`${name}: ${[...specFinalizers, ...finalizers].join(', ')}`, ...conditions].join('; '),
    ),
  }),
  async apply(world, _target, change, task) {
    for (const namespace of change.namespaces) {
      task.say(`${namespace.name}: waiting for its controller to delete it`)
      if (!(await isDeletedByController(world, namespace))) await finalize(world, namespace)
    }
  },
  verify: (world, _target, change, task) =>
    waitFor(world, task, 'the namespaces to be deleted', async () => {
      const existing = await Promise.all(change.namespaces.map((one) => exists(world, one)))
      const left = change.namespaces.filter((_one, index) => existing[index])
      return left.length === 0 ? null : firstFew(left.map(({ name }) => name))
    }),
  undo: {
    impossible: 'a deleted namespace cannot be restored. The namespace was empty: create it again if you need it',
  },
}
