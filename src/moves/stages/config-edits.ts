/** helm overwrites what `cilium config set` or kubectl has changed in the ConfigMap cilium-config. Pure. */

import type { Rendering } from '../../cluster/values/chart-facts.ts'
import { routingConfig } from '../../cluster/values/routing-values.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { isMark } from '../../model/facts/secrets.ts'
import { about, firstFew, namesOf } from '../../model/steps/finding.ts'

export const droppedCheck = about('values-dropped', 'the installed values stay, unless your file changes them')

/**
 * @param rendering of the values that helm will get. Absent: the chart was not asked
 * @param counts which of the edited keys are judged
 */
export function configEditsKept({ kube }: Facts, rendering?: Rendering, counts = (_key: string) => true): Finding[] {
  // migrate patches the keys of the routing itself, and compares them with the release.
  const kept = [...Object.keys(routingConfig('')), ...(rendering?.keptEdits ?? [])]
  const lost = (kube.cilium.editedKeys ?? []).filter((key) => counts(key) && !kept.includes(key))
  if (lost.length === 0) return []
  const names = lost.map((key) => `cilium-config/${key}`)
  return [
    droppedCheck.harms(
      namesOf('value-dropped', names),
      `these keys of the ConfigMap cilium-config were set by hand, and helm ${rendering ? 'will' : 'may'} overwrite them: ${firstFew(lost)}`,
      rendering
        ? "add each setting to your Helm values, by the chart's own key or under extraConfig"
        : 'note their values, so that you can set them again afterwards',
    ),
  ]
}

/** A change of the routing by hand sets these too, and cilium-revert-to-vxlan is there to undo that. */
export const ofRouting = ['tunnel', 'tunnel-protocol', 'tunnel-port', 'ipv6-native-routing-cidr']

/** The plan has judged the others. */
export function newConfigEditsKept({ kube: planned }: Facts, now: Facts): Finding[] {
  const { cilium } = now.kube
  const isNew = (key: string) =>
    isMark(cilium.config?.[key])
      ? !planned.cilium.editedKeys?.includes(key)
      : cilium.config?.[key] !== planned.cilium.config?.[key]
  return configEditsKept(now, undefined, isNew)
}
