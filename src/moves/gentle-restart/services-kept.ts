/**
 * Up to Kubernetes 1.34, a restarted kubelet reports pods as not ready until it has probed them.
 * A Service whose pods are all on that node would refuse every client. So it
 * publishes them regardless: only during that restart, and only while it has no other pod, which must get no client too early.
 */

import semver from 'semver'
import { tolerating } from '../../access/kube/errors.ts'
import { type KubeFacts, type KubePod, publishedAnnotation } from '../../access/kube/facts.ts'
import { readPods } from '../../access/kube/read.ts'
import { podsBehind } from '../../access/kube/services.ts'
import { FailedError } from '../../base/errors.ts'
import { readableCommand } from '../../base/quote.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { hasEnded } from '../../cluster/pods/readiness.ts'
import { type Operation, type TaskContext, toDo } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { briefMs, type Missed, tryToRead, tryToWrite } from '../../model/steps/briefly.ts'
import { firstFew } from '../../model/steps/finding.ts'
import { readTogether, together } from '../../model/steps/shared-reads.ts'
import { waitFor } from '../../model/steps/wait-for.ts'
import { readKube, type World } from '../../model/steps/world.ts'
import { withoutPausedPods } from './new-pods.ts'

/*
 * Source: kubernetes#100277; the gate ChangeContainerStatusOnKubeletRestart is off from 1.35 on. A new kubelet waits
 * for a random part of a probe's period first: up to 2 s for K3s' CoreDNS, and 10 s for its Traefik.
 */

type Service = KubeFacts['services'][number]

const podsOf = ({ pods }: KubeFacts, service: Service): KubePod[] =>
  podsBehind(pods, service).filter((pod) => !hasEnded(pod))

function forgetsReadiness({ nodes }: KubeFacts, node: string): boolean {
  const version = semver.coerce(nodes.find(({ name }) => name === node)?.kubeletVersion)
  return version === null || semver.lt(version, '1.35.0')
}

/** Not those with a pod that starts, ends or is truly not ready. */
export function servicesAtRisk(kube: KubeFacts, node: string): Service[] {
  const own = forgetsReadiness(kube, node) ? kube.pods.filter((pod) => pod.node === node && !hasEnded(pod)) : []
  return kube.services.filter(
    (service) =>
      service.publishesUnready !== 'theirs' &&
      podsBehind(own, service).length > 0 &&
      podsOf(kube, service).every((pod) => pod.node === node && pod.ready && !pod.terminating),
  )
}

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

export const serviceKind = { apiVersion: 'v1', kind: 'Service' }

/** The field and our mark go in one request. */
export const publishingPatch = (isPublished: boolean): object => ({
  metadata: { annotations: { [publishedAnnotation]: isPublished ? 'true' : null } },
  spec: { publishNotReadyAddresses: isPublished || null },
})

/** Marks those that are in `kept`, and takes the mark from the others. A Service that was deleted meanwhile is skipped. */
const publish = (world: World, services: readonly Service[], kept: readonly Service[] = []) =>
  tryToWrite(world, services, (one) =>
    tolerating(404, () => world.kube.patch(serviceKind, one.name, one.namespace, publishingPatch(kept.includes(one)))),
  )

/** A new pod is in the API for about a second before it has an address. */
const lookEveryMs = 300

/** Takes the mark from a Service as soon as one of its pods comes or goes. It ends when the task's signal does. */
async function releaseOnChange(world: World, known: KubeFacts, kept: readonly Service[], task: TaskContext) {
  const { kube, clock } = world
  const over = task.signal
  const steady = new Set(known.pods.map(({ uid }) => uid))
  let left = kept
  while (left.length > 0 && !over.aborted) {
    for (const [namespace, services] of Map.groupBy(left, (one) => one.namespace)) {
      const reading = readTogether(world, task, `pods of ${namespace}`, () => readPods(kube, namespace))
      const pods = await tryToRead(world, task, reading)
      // While the API is down, no pod comes or goes either.
      if ('why' in pods || over.aborted) break
      const now = withoutPausedPods(world, { ...known, pods: pods.answer })
      const changed = now.pods.filter(({ uid, terminating }) => !steady.has(uid) || terminating)
      const moving = services.filter((service) => podsBehind(changed, service).length > 0)
      const missed = (await publish(world, moving)).map(({ item }) => item)
      left = left.filter((service) => !moving.includes(service) || missed.includes(service))
    }
    await clock.sleep(lookEveryMs, over).catch(() => undefined)
  }
}

const look = (world: World, task: TaskContext) => tryToRead(world, task, readKube(together(world, task)))

/** A pod that is not ready by then has a reason of its own. A rollback waits for little more than one heartbeat. */
const patienceMs = { run: 60_000, rollback: 15_000 }

/**
 * Waits until the marks are not needed.
 * @param restarted its kubelet has reported its pods by its next heartbeat
 * @returns the Services that have one, or why the API has not said
 */
async function untilSettled(world: World, task: TaskContext, restarted?: string): Promise<Service[] | string> {
  const untilMs = world.clock.nowMs() + (restarted ? patienceMs[task.isRollback ? 'rollback' : 'run'] : briefMs)
  let firstMs: number | null | undefined
  let kept: Service[] | string = []
  async function problem(): Promise<string | null> {
    const read = await look(world, task)
    if ('why' in read) {
      kept = read.why
      return read.why
    }
    const kube = withoutPausedPods(world, read.answer)
    const heartbeatMs = kube.nodes.find(({ name }) => name === restarted)?.heartbeatMs
    firstMs ??= heartbeatMs
    kept = keptFor(kube, restarted, task)
    const unsettled = kept
      .flatMap((service) => podsOf(kube, service))
      .find(({ ready, node }) => node === restarted && (!ready || heartbeatMs === firstMs))
    return unsettled ? `${restarted} has not reported ${unsettled.namespace}/${unsettled.name} as ready` : null
  }
  await waitFor(world, task, "the Services' pods to be ready again", async () => {
    const found = await problem()
    return world.clock.nowMs() < untilMs ? found : null
  })
  return kept
}

const titlesOf = (missed: readonly Missed<Service>[]): string[] => missed.map(({ item }) => namespacedName(item))

/** A rollback that can go on without a change lists it at its end, and tries again when it is repeated. */
async function leave(task: TaskContext, key: string, text: string): Promise<void> {
  if (task.isRollback && task.patienceMs !== undefined) throw new FailedError(text)
  await task.note(`${toDo}${key}`, text)
}

/** @param isLastTry no later step takes the marks away */
async function release(world: World, services: readonly Service[], task: TaskContext, isLastTry: boolean) {
  const missed = await publish(world, services)
  if (missed[0] === undefined) return
  const commands = [...Map.groupBy(missed, ({ item }) => item.namespace)].map(([namespace, own]) => {
    const names = own.map(({ item }) => item.name)
    const patch = JSON.stringify(publishingPatch(false))
    return readableCommand(['kubectl', '-n', namespace, 'patch', 'service', ...names, '--type', 'merge', '-p', patch])
  })
  const key = `Services not released: ${titlesOf(missed)}`
  const text = `publishNotReadyAddresses stays on ${firstFew(titlesOf(missed))}, so clients also reach pods that are not ready (${missed[0].why}). Remove that setting: ${commands.join('; ')}`
  await (isLastTry ? leave(task, key, text) : task.note(key, text))
}

/** Takes away what interrupted restarts have left. */
async function releaseAll(world: World, task: TaskContext): Promise<void> {
  const kept = await untilSettled(world, task)
  if (typeof kept !== 'string') return await release(world, kept, task, true)
  await leave(
    task,
    'Services not read',
    `a Service may still have publishNotReadyAddresses from a restart of K3s (${kept}). When the API is back, migrate status names each Service that still has that setting`,
  )
}

/** The API as it was when the Services were marked. */
const marked = new WeakMap<TaskContext, KubeFacts>()

/** Just before a node's K3s restarts. */
export async function keepServices(world: World, node: string, task: TaskContext): Promise<void> {
  const read = await look(world, task)
  if ('why' in read)
    return await task.note(
      'Services not kept',
      `up to Kubernetes 1.34, a Service whose pods are all on one node may refuse clients for some seconds when K3s restarts there (${read.why})`,
    )
  const kube = withoutPausedPods(world, read.answer)
  marked.set(task, kube)
  const atRisk = servicesAtRisk(kube, node)
  const titles = atRisk.map(namespacedName)
  // The journal has every name before the write: the plan can't know a Service that came later.
  if (atRisk.length > 0)
    await task.note(
      `Services kept on ${node}: ${titles}`,
      `setting publishNotReadyAddresses on ${firstFew(titles)} while ${node} restarts`,
    )
  // Nobody watches those that an interrupted restart has left. If one stays, `releaseServices` says so.
  const services = new Set([...atRisk, ...keptFor(kube, node, task)])
  const missed = (await publish(world, [...services], atRisk)).filter(({ item }) => atRisk.includes(item))
  if (missed[0] !== undefined)
    await task.note(
      `Services not kept: ${titlesOf(missed)}`,
      `could not set publishNotReadyAddresses on ${firstFew(titlesOf(missed))}, so clients may be refused for some seconds when ${node} restarts (${missed[0].why})`,
    )
}

/** Watches the Services that this task has kept until K3s is back or has failed, and then releases them. */
export async function releaseServices(
  world: World,
  node: string,
  task: TaskContext,
  untilBack: () => Promise<void>,
): Promise<void> {
  const kube = marked.get(task)
  const kept = kube ? servicesAtRisk(kube, node) : []
  const mayBeMarked = [...new Set([...kept, ...(kube ? keptFor(kube, node, task) : [])])]
  if (kube === undefined || mayBeMarked.length === 0) return await untilBack()
  const over = new AbortController()
  async function restartAndRelease(): Promise<void> {
    let found: Service[] | string = mayBeMarked
    try {
      await untilBack()
      found = await untilSettled(world, task, node)
    } finally {
      over.abort()
      if (!task.signal.aborted) await release(world, typeof found === 'string' ? mayBeMarked : found, task, false)
    }
  }
  await Promise.all([
    releaseOnChange(world, kube, kept, { ...task, signal: AbortSignal.any([over.signal, task.signal]) }),
    restartAndRelease(),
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
    const services = kube.nodes.flatMap(({ name }) => servicesAtRisk(kube, name)).map(namespacedName)
    // Also without one: it may come later, and the undo must then run.
    return kube.nodes.some(({ name }) => forgetsReadiness(kube, name)) ? { services } : null
  },
  render: ({ services }) => ({
    summary:
      'while K3s restarts on the node that has all pods of a Service, set publishNotReadyAddresses on that Service, until one of its pods is added or removed',
    notes: [...services, 'any other Service that has all its pods on one node by then'],
  }),
  apply: async () => {},
  undo: { how: releasing, run: (world, _target, _change, task) => releaseAll(world, task) },
}

export const servicesReleased: Operation<Facts, World, undefined, Record<never, never>> = {
  ...always,
  name: 'kube.services-released',
  reads: ['kube'],
  diff: ({ kube }) => (keptByUs(kube).length === 0 ? null : {}),
  render: () => ({ summary: releasing }),
  apply: (world, _target, _change, task) => releaseAll(world, task),
  undo: { notNeeded: 'the rollback protects these Services in the same way whenever it restarts K3s' },
}
