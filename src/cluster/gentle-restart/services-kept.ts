/**
 * Up to Kubernetes 1.34, a restarted kubelet reports pods as not ready until it has probed them.
 * A Service whose pods are all on that node would refuse every client. So it
 * publishes them regardless: only during that restart, and only while it has no other pod, which must get no client too early.
 */
import semver from 'semver'
import type { KubeApi } from '../../access/kube/api.ts'
import { tolerating } from '../../access/kube/errors.ts'
import { type KubeFacts, type KubePod, publishedAnnotation } from '../../access/kube/facts.ts'
import { readPods } from '../../access/kube/read.ts'
import { podsBehind } from '../../access/kube/services.ts'
import { MigrateError } from '../../base/errors.ts'
import type { Operation, TaskContext } from '../../engine/model.ts'
import type { Facts } from '../facts/facts.ts'
import { hasEnded } from '../pods/readiness.ts'
import { readTogether, together } from '../steps/shared-reads.ts'
import { waitFor } from '../steps/wait-for.ts'
import { readKube, type World } from '../steps/world.ts'
import { withoutPausedPods } from './new-pods.ts'

/*
 * Source: kubernetes#100277; the gate ChangeContainerStatusOnKubeletRestart is off from 1.35 on. A new kubelet waits
 * for a random part of a probe's period first: up to 2 s for K3s' CoreDNS, and 10 s for its Traefik.
 */

type Service = KubeFacts['services'][number]

const titleOf = ({ namespace, name }: Service): string => `${namespace}/${name}`
const podsOf = ({ pods }: KubeFacts, service: Service): KubePod[] =>
  podsBehind(pods, service).filter((pod) => !hasEnded(pod))

function forgetsReadiness({ nodes }: KubeFacts, node: string): boolean {
  const version = semver.coerce(nodes.find(({ name }) => name === node)?.kubeletVersion)
  return version === null || semver.lt(version, '1.35.0')
}

/** Not those with a pod that starts, ends or is truly not ready. */
export const servicesAtRisk = (kube: KubeFacts, node: string): Service[] =>
  kube.services.filter((service) => {
    const pods = service.publishesUnready === 'theirs' || !forgetsReadiness(kube, node) ? [] : podsOf(kube, service)
    return pods.length > 0 && pods.every((pod) => pod.node === node && pod.ready && !pod.terminating)
  })

const keptByUs = ({ services }: KubeFacts): Service[] => services.filter((one) => one.publishesUnready === 'ours')

/** The marks that a node's task may take away. Another task of its wave looks after a Service whose pods are all on its node. */
function keptFor(kube: KubeFacts, node: string | undefined, { wave }: TaskContext): Service[] {
  const others = node === undefined ? [] : (wave?.targets.filter((target) => target !== node) ?? [])
  return keptByUs(kube).filter((service) => {
    const hosts = new Set(podsOf(kube, service).map((pod) => pod.node))
    return hosts.size !== 1 || !others.some((other) => hosts.has(other))
  })
}

/** Whether a restart of this node's kubelet takes pods out of a Service for a moment. */
export const losesBackends = (kube: KubeFacts, node: string): boolean => {
  const probed = forgetsReadiness(kube, node) ? kube.pods.filter((pod) => pod.node === node && pod.probed) : []
  return kube.services.some((one) => one.publishesUnready === undefined && podsBehind(probed, one).length > 0)
}

/** The field and our mark go in one request. A Service that was deleted meanwhile is skipped. */
async function publish(kube: KubeApi, services: readonly Service[], isPublished: boolean): Promise<void> {
  const patch = {
    metadata: { annotations: { [publishedAnnotation]: isPublished ? 'true' : null } },
    spec: { publishNotReadyAddresses: isPublished || null },
  }
  for (const { namespace, name } of services)
    await tolerating(404, () => kube.patch({ apiVersion: 'v1', kind: 'Service' }, name, namespace, patch))
}

/** A new pod is in the API for about a second before it has an address. */
const lookEveryMs = 300

/** Takes the mark from a Service as soon as one of its pods comes or goes. It ends when the task's signal does. */
async function releaseOnChange(world: World, known: KubeFacts, kept: readonly Service[], task: TaskContext) {
  const { kube, clock } = world
  const over = task.signal
  const steady = new Set(known.pods.map(({ uid }) => uid))
  let left = kept
  while (left.length > 0 && !over.aborted) {
    try {
      for (const [namespace, services] of Map.groupBy(left, (one) => one.namespace)) {
        const pods = await readTogether(world, task, `pods of ${namespace}`, () => readPods(kube, namespace))
        const now = withoutPausedPods(world, { ...known, pods })
        const changed = now.pods.filter(({ uid, terminating }) => !steady.has(uid) || terminating)
        const moving = services.filter((service) => podsBehind(changed, service).length > 0)
        await publish(kube, moving, false)
        left = left.filter((service) => !moving.includes(service))
      }
    } catch (error) {
      // While the API is down, no pod comes or goes either.
      if (!(error instanceof MigrateError)) throw error
    }
    await clock.sleep(lookEveryMs, over).catch(() => undefined)
  }
}

/** A pod that is not ready by then has a reason of its own. */
const patienceMs = 60_000

/** @param restarted its kubelet has reported its pods by its next heartbeat */
async function release(world: World, task: TaskContext, restarted?: string): Promise<void> {
  const untilMs = world.clock.nowMs() + patienceMs
  let firstMs: number | null | undefined
  await waitFor(world, task, "the Services' pods to be ready again", async () => {
    const kube = withoutPausedPods(world, await readKube(together(world, task)))
    const heartbeatMs = kube.nodes.find(({ name }) => name === restarted)?.heartbeatMs
    firstMs ??= heartbeatMs
    const kept = keptFor(kube, restarted, task)
    const unsettled = kept
      .flatMap((service) => podsOf(kube, service))
      .find(({ ready, node }) => node === restarted && (!ready || heartbeatMs === firstMs))
    if (unsettled !== undefined && world.clock.nowMs() < untilMs)
      return `${restarted} has not reported ${unsettled.namespace}/${unsettled.name} as ready`
    await publish(world.kube, kept, false)
    return null
  })
}

/** The API as it was when the Services were marked. */
const marked = new WeakMap<TaskContext, KubeFacts>()

/** Just before a node's K3s restarts. Without the API, no Service is kept. */
export async function keepServices(world: World, node: string, task: TaskContext): Promise<void> {
  const kube = withoutPausedPods(world, (await together(world, task).look(['kube'])).kube)
  marked.set(task, kube)
  const atRisk = servicesAtRisk(kube, node)
  // Nobody watches those that an interrupted restart has left.
  await publish(
    world.kube,
    keptFor(kube, node, task).filter((one) => !atRisk.includes(one)),
    false,
  )
  await publish(world.kube, atRisk, true)
}

/** Watches the Services that this task has kept until K3s is back, and then releases them. */
export async function releaseServices(
  world: World,
  node: string,
  task: TaskContext,
  untilBack: () => Promise<void>,
): Promise<void> {
  const kube = marked.get(task)
  const kept = kube ? servicesAtRisk(kube, node) : []
  if (kube === undefined || kept.length + keptFor(kube, node, task).length === 0) return await untilBack()
  const over = new AbortController()
  await Promise.all([
    releaseOnChange(world, kube, kept, { ...task, signal: AbortSignal.any([over.signal, task.signal]) }),
    untilBack()
      .then(() => release(world, task, node))
      .finally(() => over.abort()),
  ])
}

const always = { predict: (facts: Facts) => facts, fingerprint: () => null, verify: async () => {} } as const
const releasing = 'remove publishNotReadyAddresses where an interrupted restart has left it'

/** It shows what the restarts will do. Up to 0.14.0 it set the marks itself, which its undo still removes. */
export const servicesKept: Operation<Facts, World, undefined, { services: string[] }> = {
  ...always,
  name: 'kube.services-kept',
  reads: ['kube'],
  diff({ kube }) {
    const services = kube.nodes.flatMap(({ name }) => servicesAtRisk(kube, name)).map(titleOf)
    return services.length === 0 ? null : { services }
  },
  render: ({ services }) => ({
    summary:
      "while its pods' node restarts, a Service gets publishNotReadyAddresses, until one of its pods comes or goes",
    notes: services,
  }),
  apply: async () => {},
  undo: { how: releasing, run: (world, _target, _change, task) => release(world, task) },
}

export const servicesReleased: Operation<Facts, World, undefined, Record<never, never>> = {
  ...always,
  name: 'kube.services-released',
  reads: ['kube'],
  diff: ({ kube }) => (keptByUs(kube).length === 0 ? null : {}),
  render: () => ({ summary: releasing }),
  apply: (world, _target, _change, task) => release(world, task),
  undo: { notNeeded: 'each restart of the rollback keeps its own Services' },
}
