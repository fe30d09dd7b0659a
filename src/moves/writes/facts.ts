/** What the API says to each kind of write that a run makes. They are sent as dry runs, which pass admission and store nothing. */
import { z } from 'zod'
import type { KindRef, KubeApi, KubeObject, Write } from '../../access/kube/api.ts'
import { tolerating } from '../../access/kube/errors.ts'
import { helmChartObject } from '../../changes/release/installers.ts'
import { admittedLabel } from '../../cluster/cilium/labels.ts'
import { flannelRuns } from '../../cluster/flannel/flags.ts'
import { itemsLeft, suspendingPatch, withoutDeadlines } from '../../cluster/pods/suspended.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { factsWithoutSecrets } from '../../model/facts/secrets.ts'
import { tryToWrite } from '../../model/steps/briefly.ts'
import type { World } from '../../model/steps/world.ts'
import { publishingPatch, serviceKind, servicesAtRisk } from '../gentle-restart/services-kept.ts'
import { decisionObjects } from '../in-place/decision.ts'
import { taintPatch } from '../in-place/joiner-taint.ts'

/** In the order in which they are tried. Those that a run can do without come last, so they hold no other up. */
const purposes = z.enum(['chart', 'label', 'decision', 'cordon', 'policy', 'suspend', 'taint', 'service'])
export type Purpose = z.infer<typeof purposes>

export const writesSchema = z.array(
  z.object({
    purpose: purposes,
    /** `Service shop/web` */
    object: z.string(),
    /** The API's reason, or that it gave no answer. null: it would take the write. */
    refusal: z.string().nullable(),
  }),
)
type WritesFacts = z.infer<typeof writesSchema>

declare module '../../model/facts/facts.ts' {
  interface Facts {
    /** Absent until pre-flight tries them. */
    writes?: WritesFacts
  }
}

const nodeKind = { apiVersion: 'v1', kind: 'Node' }

const create = (object: KubeObject): Write => ({ verb: 'create', object })
const patch = (kind: KindRef, { name, namespace }: { name: string; namespace?: string }, content: object): Write => ({
  verb: 'patch',
  kind: { apiVersion: kind.apiVersion, kind: kind.kind },
  name,
  namespace,
  patch: content,
})

function chartWrite({ kube }: Facts, { chart, version }: Inventory['cilium']): Write {
  const object = helmChartObject('repo' in chart ? { chart: 'cilium', repo: chart.repo, version } : {}, '')
  return kube.cilium.chart ? patch(object, object.metadata, { spec: { valuesContent: '' } }) : create(object)
}

/** @param joiner a node that stands for one that joins */
function writesOf(facts: Facts, inventory: Inventory, joiner: KubeObject | null): Record<Purpose, Write[]> {
  const { cilium, canary, lifeboat } = inventory
  const { kube } = facts
  const isMove = flannelRuns(facts)
  const isInPlace = isMove && cilium.move.kind === 'in-place'
  // An agent and a server, for which a policy may differ.
  const onNodes = (content: object) =>
    isMove ? [...new Set([canary, lifeboat])].map((name) => patch(nodeKind, { name }, content)) : []
  return {
    chart: cilium.install === 'helm' ? [] : [chartWrite(facts, cilium)],
    label: onNodes({ metadata: { labels: admittedLabel } }),
    decision: isInPlace ? decisionObjects('flannel').map(create) : [],
    cordon: onNodes({ spec: { unschedulable: true } }),
    policy: [], // only the facts of earlier releases have these
    suspend: itemsLeft(isMove && !isInPlace ? kube : withoutDeadlines(kube), true).map((one) =>
      patch(one, one, suspendingPatch('true')),
    ),
    taint: isInPlace && joiner ? [patch(nodeKind, joiner.metadata, taintPatch(joiner, true))] : [],
    service: kube.nodes
      .flatMap(({ name }) => servicesAtRisk(kube, name))
      .map((one) => patch(serviceKind, one, publishingPatch(true))),
  }
}

function titleOf(write: Write): string {
  const [kind, { namespace, name }] =
    write.verb === 'create' ? [write.object.kind, write.object.metadata] : [write.kind.kind, write]
  return `${kind} ${namespace === undefined ? '' : `${namespace}/`}${name}`
}

/** A webhook has up to 30 s, after which the API may go on without it. */
const limitMs = 35_000

/** 404: the object has gone, or another check names the kind. 409: it exists already, or has just changed. */
const dryRun = (kube: KubeApi, write: Write) => tolerating(404, () => tolerating(409, () => kube.dryRun(write)))

/** Tries what any runbook may write. The check picks what its own does. */
export async function tryWrites(
  access: Pick<World, 'inventory' | 'kube' | 'clock'>,
  facts: Facts,
): Promise<WritesFacts> {
  const { inventory, kube } = access
  if (!facts.kube.reachable) return []
  const byPurpose = writesOf(facts, inventory, await kube.get(nodeKind, inventory.canary))
  const all = purposes.options.flatMap((purpose) => byPurpose[purpose].map((write) => ({ purpose, write })))
  const missed = await tryToWrite(access, all, ({ write }) => dryRun(kube, write), limitMs)
  const refusals = new Map(missed.map(({ item, why }) => [item, why]))
  return factsWithoutSecrets(
    all.map((one) => ({ purpose: one.purpose, object: titleOf(one.write), refusal: refusals.get(one) ?? null })),
  )
}
