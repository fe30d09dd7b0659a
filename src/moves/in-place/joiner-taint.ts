/** The keepers of the servers taint a node that joins in the trial: node-program/internal/decision/joiners.go. This takes that back. */
import { z } from 'zod'
import type { KubeApi, KubeObject } from '../../access/kube/api.ts'
import { tolerating } from '../../access/kube/errors.ts'
import { readableCommand } from '../../base/quote.ts'
import { type TaskContext, toDo } from '../../engine/model.ts'
import { tryToWrite } from '../../model/steps/briefly.ts'
import type { World } from '../../model/steps/world.ts'

/** The key of the taint, of a label and of an annotation. */
export const joinerKey = 'cni-migrate.io/joined-during-move'

const nodeKind = { apiVersion: 'v1', kind: 'Node' }
const specSchema = z.looseObject({ taints: z.array(z.looseObject({ key: z.string() })).nullish() }).nullish()

/** Gives a node our taint with its label, or takes them away. A patch replaces all taints, so it fails if the node has changed. */
export function taintPatch({ metadata: { resourceVersion }, spec }: KubeObject, isTainted: boolean): object {
  const others = specSchema.parse(spec)?.taints?.filter(({ key }) => key !== joinerKey) ?? []
  const mark = { [joinerKey]: isTainted ? 'true' : null }
  const taints = isTainted ? [...others, { key: joinerKey, effect: 'NoSchedule' }] : others
  return { metadata: { resourceVersion, labels: mark, annotations: mark }, spec: { taints } }
}

/** @param left gets the names of the nodes that have the taint still */
async function untaintAll(kube: KubeApi, left: Set<string>): Promise<void> {
  const joiners = await kube.list(nodeKind, { labelSelector: `${joinerKey}=true` })
  for (const { metadata } of joiners) left.add(metadata.name)
  for (const node of joiners) {
    await tolerating(404, () => kube.patch(nodeKind, node.metadata.name, undefined, taintPatch(node, false)))
    left.delete(node.metadata.name)
  }
}

/** @param isLastTry neither a keeper nor a later step would remove it */
export async function untaintJoiners(
  world: Pick<World, 'kube' | 'clock'>,
  task: TaskContext,
  isLastTry: boolean,
): Promise<void> {
  const left = new Set<string>()
  // All as one: after a conflict, the nodes are read again.
  const [missed] = await tryToWrite(world, [left], () => untaintAll(world.kube, left))
  if (missed === undefined) return
  const names = [...left]
  const who = names.length > 0 ? names.join(', ') : 'a node that has joined in the trial, if there is one,'
  const which = names.length > 0 ? names : ['-l', joinerKey]
  const command = readableCommand(['kubectl', 'taint', 'node', ...which, `${joinerKey}-`])
  await task.note(
    `${isLastTry ? toDo : ''}taint of ${names}`,
    `${who} still has the taint ${joinerKey}, and gets no new pods (${missed.why}). Remove it: ${command}`,
  )
}
