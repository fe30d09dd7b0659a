/** helm writes the ConfigMap cilium-config anew, over what `cilium config set` or kubectl has put there. Pure. */

import { routingConfig } from '../../cluster/values/routing-values.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { PlanningContext } from '../../model/steps/declare.ts'
import { about, firstFew, namesOf } from '../../model/steps/finding.ts'
import { valueSets } from './value-sets.ts'

export function configEditsKept(context: PlanningContext, now: Facts): Finding[] {
  const { editedKeys } = now.kube.cilium
  const last = editedKeys && valueSets(context).at(-1)
  if (editedKeys === undefined || last === undefined) return []
  // migrate patches the keys of the routing itself, and compares them with the release.
  const kept = [...Object.keys(routingConfig('')), ...(last.rendering?.keptEdits ?? [])]
  const lost = editedKeys.filter((key) => !kept.includes(key))
  if (lost.length === 0) return []
  const names = lost.map((key) => `cilium-config/${key}`)
  return [
    about('values-dropped', 'the installed values stay, unless your file changes them').harms(
      namesOf('value-dropped', names),
      `these keys of the ConfigMap cilium-config were set by hand, and helm ${last.rendering ? 'will' : 'may'} overwrite them: ${firstFew(lost)}`,
      "add each setting to your Helm values, by the chart's own key or under extraConfig",
    ),
  ]
}
