/** Whether somebody else writes Cilium's release, so that a change of ours would fight theirs or undo it. Pure. */
import { isApplicationOf } from '../../access/kube/managed-by.ts'
import { parseYaml } from '../../base/yaml-text.ts'
import type { Finding } from '../../engine/model.ts'
import { standingOf } from '../cilium/standing.ts'
import { managerText } from '../cilium/standing-checks.ts'
import type { Facts } from '../facts/facts.ts'
import { about, firstFew } from '../steps/finding.ts'
import { differences, isUnder } from '../values/paths.ts'
import { markOf } from '../values/routing-values.ts'

/** Needs the facts `installation` and `obstacles`. */
export function managerPaused(facts: Facts, what: 'change' | 'remove'): Finding[] {
  const here = about('cilium-managed', 'no other tool writes Cilium meanwhile')
  const { kube, obstacles, installation } = facts
  if (kube.reachable && installation?.error)
    return [here.unknown(`who manages Cilium was not read: ${installation.error}`, 'type the command again')]
  const manager = standingOf(facts).cilium?.manager
  if (!manager) return []
  const { kind, namespace, name } = manager
  const undoes = `${managerText(manager)} manages Cilium, and would ${what === 'change' ? 'undo this change' : 'install it again'}`
  const inSource =
    what === 'change' ? 'give its source the new values, from migrate export' : 'remove Cilium from its source'
  const paused = [here.warns(`${undoes} when it is applied next`, `before that, ${inSource}`)]
  const active = (pause: string) => [here.blocks(undoes, `${pause}. Before it is applied again, ${inSource}`)]
  if (kind === 'Addon') return paused
  if (kind === 'Application') {
    // An incident's facts lack the Applications.
    if (obstacles === undefined) return paused
    const syncs =
      obstacles.unread.Application !== undefined || obstacles.argo.some((one) => isApplicationOf(manager, one))
    return syncs ? active('remove syncPolicy.automated from it, in Git if it comes from there') : paused
  }
  const object = kube.flux.find((one) => one.kind === kind && one.namespace === namespace && one.name === name)
  // Its labels stay when the object is deleted.
  if (object === undefined) return []
  return object.suspended ? paused : active(`pause it: flux suspend ${kind.toLowerCase()} ${name} -n ${namespace}`)
}

const asDeclared = about('cilium-as-declared', 'Cilium runs as its release says')
const orTakeAway = 'Or take the release away from K3s, as migrate export says, and set cilium.install to helm'

/** After a `helm upgrade` past K3s' HelmChart object, or a new image, any change of values would bring the old version back. */
export function versionAsDeclared({ installation }: Facts): Finding[] {
  const { declared, deployed, agentVersion, hasChartConfig } = installation ?? {}
  if (!declared?.version) return []
  const isTagNamed = hasChartConfig || declared.values.includes(agentVersion ?? '')
  const other = [deployed?.version, isTagNamed ? null : agentVersion].find((one) => one && one !== declared.version)
  if (!other) return []
  return [
    asDeclared.blocks(
      `Cilium ${other} runs, but its release names ${declared.version}. A change of values would install that`,
      other === deployed?.version
        ? `give the HelmChart object kube-system/cilium the chart ${other}. ${orTakeAway}`
        : `upgrade the release to the chart ${other}, or make this change with the tool that upgraded Cilium`,
    ),
  ]
}

/** The same for values. While K3s' Job or a run is still at work, the object is ahead of helm, and nothing would be lost. */
export function valuesAsDeclared({ installation, kube }: Facts): Finding[] {
  const { declared, deployed, hasChartConfig } = installation ?? {}
  const isApplying = kube.pods.some(({ owner, phase }) => owner === 'Job/helm-install-cilium' && phase !== 'Succeeded')
  if (!declared || !deployed || hasChartConfig || isApplying || markOf(declared.values) !== undefined) return []
  const paths = differences(parseYaml(declared.values) ?? {}, parseYaml(deployed.values) ?? {})
  // K3s may add these itself.
  const changed = paths.filter((path) => !isUnder(path, ['global']))
  if (changed.length === 0) return []
  return [
    asDeclared.blocks(
      `helm has applied values that the HelmChart object lacks, and a change would undo them: ${firstFew(changed)}`,
      `give the HelmChart object kube-system/cilium the values of: helm get values cilium -n kube-system. ${orTakeAway}`,
    ),
  ]
}
