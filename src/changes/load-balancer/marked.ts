import type { KubeApi } from '../../access/kube/api.ts'
import { FailedError } from '../../base/errors.ts'
import { type Operation, toDo } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { firstFew } from '../../model/steps/finding.ts'
import type { World } from '../../model/steps/world.ts'
import type { Marks } from './facts.ts'
import type { Layout } from './layout.ts'
import { cleanupFinalizer, kinds, type MarkName, markNames, marks, type Named, titleOf } from './names.ts'
import { readServices } from './read.ts'

interface Marking extends Named {
  /** Only those that change. */
  after: Marks
  before: Marks
  dropsFinalizer: boolean
}

const namesIn = (some: Marks): MarkName[] => markNames.filter((name) => some[name] !== undefined)

const only = (some: Marks, names: readonly MarkName[]): Marks =>
  Object.fromEntries(names.flatMap((name) => (some[name] === undefined ? [] : [[name, some[name]]])))

const described = ({ after }: Marking): string[] =>
  namesIn(after).map((name) => `${marks[name].place.slice(0, -1)} ${marks[name].key}=${after[name]}`)

/** A Service that was deleted meanwhile is skipped. */
async function write(kube: KubeApi, marking: Marking, side: 'before' | 'after'): Promise<void> {
  const { namespace, name } = marking
  const service = await kube.get(kinds.service, name, namespace)
  if (service === null) return
  const written = { labels: {} as Record<string, string | null>, annotations: {} as Record<string, string | null> }
  for (const mark of namesIn(marking.after)) written[marks[mark].place][marks[mark].key] = marking[side][mark] ?? null
  const { finalizers = [], resourceVersion } = service.metadata
  // ServiceLB adds its finalizer again when it starts.
  const rest = marking.dropsFinalizer &&
    side === 'after' && { resourceVersion, finalizers: finalizers.filter((one) => one !== cleanupFinalizer) }
  await kube.patch(kinds.service, name, namespace, { metadata: { ...written, ...rest } })
}

/** Writes on Services what Cilium must know of them. MetalLB and ServiceLB read none of it. */
export const servicesMarked: Operation<Facts, World, Layout | null, { markings: Marking[] }> = {
  name: 'balancer.marked',
  reads: ['balancers', 'kube'],
  diff(_facts, _target, layout) {
    const markings = (layout?.placed ?? []).flatMap(({ service, marks: needed }) => {
      const changed = namesIn(needed).filter((name) => service.marks[name] !== needed[name])
      const dropsFinalizer = layout?.from === 'ServiceLB' && service.class === null && service.hasCleanupFinalizer
      if (changed.length === 0 && !dropsFinalizer) return []
      const { namespace, name } = service
      return { namespace, name, after: only(needed, changed), before: only(service.marks, changed), dropsFinalizer }
    })
    return markings.length === 0 ? null : { markings }
  },
  predict(facts, _target, { markings }) {
    if (facts.balancers === undefined) return facts
    const services = facts.balancers.services.map((service) => {
      const marking = markings.find((one) => titleOf(one) === titleOf(service))
      const hasCleanupFinalizer = service.hasCleanupFinalizer && !marking?.dropsFinalizer
      return { ...service, marks: { ...service.marks, ...marking?.after }, hasCleanupFinalizer }
    })
    return { ...facts, balancers: { ...facts.balancers, services } }
  },
  fingerprint: ({ markings }) => Object.fromEntries(markings.map((one) => [titleOf(one), described(one)])),
  render: ({ markings }) => ({
    summary: `label or annotate ${markings.length} ${markings.length === 1 ? 'Service' : 'Services'}`,
    notes: markings.flatMap((one) =>
      [...described(one), ...(one.dropsFinalizer ? ["remove ServiceLB's finalizer"] : [])].map(
        (line) => `${titleOf(one)}: ${line}`,
      ),
    ),
  }),
  async apply({ kube }, _target, { markings }) {
    for (const marking of markings) await write(kube, marking, 'after')
  },
  async verify({ kube }, _target, { markings }, task) {
    const now = new Map((await readServices(kube)).map((service) => [titleOf(service), service.marks]))
    const lost = markings.filter((one) => {
      const has = now.get(titleOf(one))
      return has !== undefined && namesIn(one.after).some((name) => has[name] !== one.after[name])
    })
    if (lost.length > 0)
      throw new FailedError(
        `something has removed Cilium's labels or annotations from ${firstFew(lost.map(titleOf))} again`,
      )
    for (const one of markings.filter(({ after }) => namesIn(after).length > 0))
      await task.note(
        `${toDo}marks of ${titleOf(one)}`,
        `add to the manifest of the Service ${titleOf(one)}: ${described(one).join(', ')}`,
      )
  },
  undo: {
    how: 'restore these labels and annotations',
    async run({ kube }, _target, { markings }) {
      for (const marking of markings) await write(kube, marking, 'before')
    },
  },
}
