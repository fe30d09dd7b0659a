/** CronJobs and Flux objects are suspended by a run, and some CronJobs by the controlled test of `migrate diagnose`. */
import { z } from 'zod'
import type { KubeApi } from '../../access/kube/api.ts'
import { tolerating } from '../../access/kube/errors.ts'
import { suspendedAnnotation, suspendedByTest } from '../../access/kube/facts.ts'
import type { Node } from '../../access/ssh/node.ts'
import { mustWrite, script } from '../../access/ssh/run.ts'
import { FailedError, InputError } from '../../base/errors.ts'
import { shellFile } from '../../base/shell-file.ts'
import type { Operation, Plan, PlannedStep } from '../../engine/model.ts'
import { notUndone, type RunState } from '../../engine/state.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { readKube, type World } from '../../model/steps/world.ts'

const storedChange = z.object({
  suspend: z.boolean(),
  items: z.array(z.object({ kind: z.string(), apiVersion: z.string(), namespace: z.string(), name: z.string() })),
})
export type SuspendChange = z.infer<typeof storedChange>
export type Suspendable = SuspendChange['items'][number]

const cronJob = { kind: 'CronJob', apiVersion: 'batch/v1' } as const

/**
 * Suspends an object and marks it, in one request: nothing is ever suspended without a mark.
 * @param mark the value of our annotation; null resumes the object and removes the mark
 */
export const suspendingPatch = (mark: string | null): object => ({
  metadata: { annotations: { [suspendedAnnotation]: mark } },
  spec: { suspend: mark !== null },
})

async function setSuspended(
  kube: KubeApi,
  { apiVersion, kind, namespace, name }: Suspendable,
  mark: string | null,
): Promise<void> {
  await kube.patch({ apiVersion, kind }, name, namespace, suspendingPatch(mark))
}

/** The names of the operations that make a `SuspendChange`. */
export const suspendingOperations = {
  quiet: 'kube.quiet',
  pause: 'kube.cronjobs-paused',
  resume: 'kube.cronjobs-resumed',
}

const titleOf = ({ kind, namespace, name }: Suspendable) => `${kind} ${namespace}/${name}`

/** What is still to be suspended, or to be resumed. */
export function itemsLeft({ cronJobs, flux }: Facts['kube'], suspend: boolean): Suspendable[] {
  return [...cronJobs.map((one) => ({ ...cronJob, ...one })), ...flux]
    .filter((one) => (suspend ? !one.suspended : one.ours))
    .map(({ kind, apiVersion, namespace, name }) => ({ kind, apiVersion, namespace, name }))
}

/**
 * What may run again while the run stands still. In the middle of a stage, pods start as usual, but Flux would undo half of the
 * stage. Its own release of Cilium would give all nodes the values that have just failed. In the middle of any other change, a new
 * pod may get a network that is being removed.
 * @param open as `whenStopped` gets them
 */
export function harmlessToResume({ kube }: Facts, open: readonly PlannedStep[]): SuspendChange | null {
  if (open.some(({ stage }) => stage === undefined)) return null
  const mayFlux = open.length === 0 && !kube.flux.some(({ kind, name }) => kind === 'HelmRelease' && name === 'cilium')
  const items = itemsLeft(kube, false).filter(({ kind }) => mayFlux || kind === cronJob.kind)
  return items.length === 0 ? null : { suspend: false, items }
}

/** What the run has suspended and not resumed, by its journal: `Kind namespace/name`. */
export function stillSuspended({ steps }: Plan, state: RunState): string[] {
  const intents = steps
    .filter(({ operation = '' }) => Object.values(suspendingOperations).includes(operation))
    .flatMap(({ stepId }) => [...(state.steps.get(stepId)?.tasks.values() ?? [])].flatMap(notUndone))
  const titles = new Set<string>()
  for (const { change, outcome } of intents.toSorted((a, b) => a.seq - b.seq)) {
    const { suspend, items = [] } = storedChange.safeParse(change).data ?? {}
    for (const title of items.map(titleOf))
      if (suspend) titles.add(title)
      else if (outcome === 'done') titles.delete(title)
  }
  return [...titles]
}

/** Objects that were deleted meanwhile are skipped. */
export async function setAllSuspended(
  kube: KubeApi,
  items: readonly Suspendable[],
  isSuspended: boolean,
): Promise<void> {
  for (const item of items) await tolerating(404, () => setSuspended(kube, item, isSuspended ? 'true' : null))
}

/** Such a CronJob would lose the Jobs that are due while it is suspended. */
export const withoutDeadlines = (kube: Facts['kube']): Facts['kube'] => ({
  ...kube,
  cronJobs: kube.cronJobs.filter(({ hasDeadline }) => !hasDeadline),
})

interface Wanted {
  suspend: boolean
  sparesDeadlines?: boolean
}

/** Suspends CronJobs and Flux objects and marks them, or resumes exactly the marked ones. */
export const cronJobsAndFluxSuspended: Operation<Facts, World, Wanted, SuspendChange> = {
  name: suspendingOperations.quiet,
  reads: ['kube'],
  diff({ kube }, _target, { suspend, sparesDeadlines }) {
    const items = itemsLeft(sparesDeadlines ? withoutDeadlines(kube) : kube, suspend)
    return items.length === 0 ? null : { suspend, items }
  },
  predict(facts, _target, { suspend, items }) {
    const changed = new Set(items.map(titleOf))
    const after = { suspended: suspend, ours: suspend }
    const cronJobs = facts.kube.cronJobs.map((one) =>
      changed.has(titleOf({ ...cronJob, ...one })) ? { ...one, ...after } : one,
    )
    const flux = facts.kube.flux.map((one) => (changed.has(titleOf(one)) ? { ...one, ...after } : one))
    return { ...facts, kube: { ...facts.kube, cronJobs, flux } }
  },
  // Owners of namespaces create and delete CronJobs. That all of them are suspended or resumed is what was planned.
  fingerprint: () => null,
  render: ({ suspend, items }) => ({
    summary: `${suspend ? 'suspend' : 'resume'} ${items.length} ${items.length === 1 ? 'object' : 'objects'}`,
    notes: items.map(titleOf),
  }),
  apply: ({ kube }, _target, { suspend, items }) => setAllSuspended(kube, items, suspend),
  async verify(world, _target, { suspend, items }, task) {
    const changed = new Set(items.map(titleOf))
    const left = itemsLeft(await readKube(world), suspend).map(titleOf)
    const failed = left.filter((title) => changed.has(title))
    // Their owners can do that, as often as they like, so it must not stop the run.
    if (failed.length > 0)
      await task.note(
        `changed-back-${suspend}`,
        `someone has ${suspend ? 'resumed' : 'suspended'} these again: ${failed.join(', ')}`,
      )
  },
  undo: {
    how: 'undo this step: resume the objects that it suspended, or suspend the objects that it resumed',
    async run(world, _target, { suspend, items }, task) {
      const kube = await readKube(world)
      // A rollback in rounds moves no pod, so CronJobs with a deadline may start as usual.
      const isSpared = !suspend && task.patienceMs !== undefined
      // What people have suspended or resumed since stays as it is.
      const left = new Set(itemsLeft(isSpared ? withoutDeadlines(kube) : kube, !suspend).map(titleOf))
      await setAllSuspended(
        world.kube,
        items.filter((item) => left.has(titleOf(item))),
        !suspend,
      )
    },
  },
}

/** `namespace/name`. Safe as an argument: no character in it means anything to a shell or to kubectl. */
const nameSchema = z.string().regex(/^[a-z0-9]([-a-z0-9]*[a-z0-9])?\/[a-z0-9]([-.a-z0-9]*[a-z0-9])?$/)

function cronJobNamed(title: string): Suspendable {
  const [namespace = '', name = ''] = nameSchema.parse(title).split('/')
  return { ...cronJob, namespace, name }
}

async function listCronJobs(kube: KubeApi) {
  return (await kube.list(cronJob)).map(({ metadata, spec }) => ({
    title: `${metadata.namespace}/${metadata.name}`,
    isSuspended: Object(spec).suspend === true,
    isOfTest: metadata.annotations?.[suspendedAnnotation] === suspendedByTest,
  }))
}

/** CronJobs that a controlled test suspended and that are still suspended: `namespace/name`, sorted. */
export async function suspendedByTests(kube: KubeApi): Promise<string[]> {
  return (await listCronJobs(kube))
    .filter(({ isOfTest }) => isOfTest)
    .map(({ title }) => title)
    .sort()
}

/**
 * Checks the CronJobs for a controlled test before anything is changed.
 * @throws InputError naming those that do not exist or are suspended already
 */
export async function checkCronJobs(kube: KubeApi, wanted: readonly string[]): Promise<void> {
  const existing = new Map((await listCronJobs(kube)).map((job) => [job.title, job]))
  const wrong = wanted.flatMap((title) => {
    if (!nameSchema.safeParse(title).success) return [`"${title}" is not namespace/name`]
    const job = existing.get(title)
    if (job === undefined) return [`there is no CronJob ${title}`]
    return job.isSuspended ? [`${title} is suspended already`] : []
  })
  if (wrong.length > 0)
    throw new InputError(wrong.join('; '), {
      next: `CronJobs of this cluster: ${[...existing.keys()].sort().join(', ') || 'none'}`,
    })
}

export async function suspendCronJobs(kube: KubeApi, wanted: readonly string[]): Promise<void> {
  for (const title of wanted) await setSuspended(kube, cronJobNamed(title), suspendedByTest)
}

/** Resumes exactly the CronJobs that tests suspended. Safe to run twice. @returns their names */
export async function resumeCronJobs(kube: KubeApi): Promise<string[]> {
  const left = await suspendedByTests(kube)
  for (const title of left) await setSuspended(kube, cronJobNamed(title), null)
  const failed = await suspendedByTests(kube)
  if (failed.length > 0) throw new FailedError(`still suspended after migrate's controlled test: ${failed.join(', ')}`)
  return left
}

const jobSchema = z.object({
  metadata: z.object({
    namespace: z.string(),
    name: z.string(),
    ownerReferences: z.array(z.object({ kind: z.string(), name: z.string() })).nullish(),
  }),
  status: z.object({ active: z.number().nullish() }).nullish(),
})

/** Jobs of these CronJobs that still have running pods: `namespace/name`, sorted. */
export async function runningJobs(kube: KubeApi, cronJobs: readonly string[]): Promise<string[]> {
  const jobs = (await kube.list({ apiVersion: 'batch/v1', kind: 'Job' })).map((object) => jobSchema.parse(object))
  return jobs
    .filter(({ status }) => (status?.active ?? 0) > 0)
    .filter(({ metadata: { namespace, ownerReferences } }) =>
      ownerReferences?.some((owner) => owner.kind === 'CronJob' && cronJobs.includes(`${namespace}/${owner.name}`)),
    )
    .map(({ metadata: { namespace, name } }) => `${namespace}/${name}`)
    .sort()
}

const timerUnit = 'cni-migrate-resume-cronjobs'
const timeoutMs = 20_000

const annotationPath = `/metadata/annotations/${suspendedAnnotation.replace('/', '~1')}`

/** A JSON patch (RFC 6902) that resumes a CronJob only if it still has the mark of a test. */
const resumePatch = JSON.stringify([
  { op: 'test', path: annotationPath, value: suspendedByTest },
  { op: 'remove', path: annotationPath },
  { op: 'add', path: '/spec/suspend', value: false },
])

const resumeScript = shellFile(import.meta.url, './resume-cronjobs.sh')
const armScript = shellFile(import.meta.url, './arm-resume.sh')
const disarmScript = shellFile(import.meta.url, './disarm-resume.sh')

/**
 * Starts a timer on a server that resumes the CronJobs, in case the operator's machine is gone by then. The server uses
 * its own `k3s kubectl`, so it gets no credentials from here.
 */
export async function armResume(server: Node, cronJobs: readonly string[], afterMs: number): Promise<void> {
  const names = cronJobs.map((title) => nameSchema.parse(title))
  const args = [resumeScript, resumePatch, ...names]
  const command = script('arm-resume', armScript, [timerUnit, String(Math.ceil(afterMs / 1000)), ...args])
  await mustWrite(server, command, timeoutMs)
}

/** Removes the timer. Safe to run twice. */
export async function disarmResume(server: Node): Promise<void> {
  await mustWrite(server, script('disarm-resume', disarmScript, [timerUnit]), timeoutMs)
}
