/** A finalizer's controller may be alive and need it, so a finalizer is removed only if the inventory accepts its name. Pure. */

import { CLUSTER, type Finding } from '../../../engine/model.ts'
import { howToAccept, isAccepted } from '../../../model/facts/accepted.ts'
import type { Facts } from '../../../model/facts/facts.ts'
import { about, firstFew } from '../../../model/steps/finding.ts'
import { foreignFinalizers, type MayRemove, stuckFinalizersRemoved, stuckNamespacesFinalized } from './finalizers.ts'
import { stuckPodsDeleted } from './pods.ts'
import { isBuiltIn, remedyOf, stuckPods, titleOf } from './stuck.ts'

const nameOf = (finalizer: string) => `finalizer-removed:${finalizer}`

export const ifAccepted =
  (accepted: readonly string[]): MayRemove =>
  (finalizer) =>
    isAccepted(nameOf(finalizer), accepted)

/** What the last two steps would free. A pod waits for finalizers once it is deleted, and a namespace once it is empty. */
function freed(facts: Facts, mayRemove: MayRemove): { title: string; finalizers: string[] }[] {
  let now = facts
  for (const node of Object.keys(facts.nodes))
    for (const owned of [true, false]) {
      const deleted = stuckPodsDeleted.diff(now, node, { owned })
      if (deleted) now = stuckPodsDeleted.predict(now, node, deleted)
    }
  const held = stuckFinalizersRemoved.diff(now, CLUSTER, mayRemove)
  if (held) now = stuckFinalizersRemoved.predict(now, CLUSTER, held)
  const { namespaces = [] } = stuckNamespacesFinalized.diff(now, CLUSTER, mayRemove) ?? {}
  return [
    ...(held?.objects ?? []).map((object) => ({ title: titleOf(object), finalizers: object.finalizers })),
    ...namespaces.map((one) => ({ title: `Namespace ${one.name}`, finalizers: foreignFinalizers(one) })),
  ]
}

const freesPod = (facts: Facts): boolean =>
  stuckPods(facts).some(({ pod }) => {
    const remedy = remedyOf(facts, pod).do
    return remedy === 'stop-sandboxes' || (remedy === 'delete' && pod.finalizers.every(isBuiltIn))
  })

export const finalizersKept = about('finalizers-kept', 'no controller loses a finalizer that it needs')

/** A finalizer that is not accepted stays. It blocks only a run that would free nothing, and holds up no other repair. */
export function finalizersNamed(facts: Facts, accepted: readonly string[]): Finding[] {
  const mayRemove = ifAccepted(accepted)
  const freesOthers = freesPod(facts) || freed(facts, mayRemove).length > 0
  const objects = freed(facts, () => true)
  return [...new Set(objects.flatMap(({ finalizers }) => finalizers))].map((finalizer) => {
    const titles = objects.filter(({ finalizers }) => finalizers.includes(finalizer)).map(({ title }) => title)
    const detail = `the finalizer ${finalizer} holds ${firstFew(titles)}. If migrate removes it, its controller can't clean up, for example a volume or a DNS record`
    const fix = 'repair that controller, so that it removes the finalizer itself'
    const names = [nameOf(finalizer)]
    return freesOthers && !mayRemove(finalizer)
      ? finalizersKept.warns(
          `${detail}. This run leaves it`,
          `${fix}. Or, if it is gone for good, ${howToAccept(names)}`,
        )
      : finalizersKept.harms(names, detail, fix)
  })
}
