/** Whether somebody else writes Cilium's release, so that a change of ours would fight theirs or undo it. Pure. */

import { isApplicationOf } from '../../access/kube/managed-by.ts'
import { parseYaml } from '../../base/yaml-text.ts'
import { isSetBy, theChartConfig } from '../../cluster/cilium/chart-config.ts'
import { standingOf } from '../../cluster/cilium/standing.ts'
import { managerText } from '../../cluster/cilium/standing-checks.ts'
import { serversOf } from '../../cluster/k3s/flag-checks.ts'
import { addonOf, skipOf } from '../../cluster/k3s/manifests.ts'
import { appliedBy } from '../../cluster/k3s/start-effects.ts'
import { differences, isUnder } from '../../cluster/values/paths.ts'
import { markOf } from '../../cluster/values/routing-values.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, firstFew } from '../../model/steps/finding.ts'

const managed = about('cilium-managed', 'no other tool changes Cilium during the run')

/** Needs the facts `installation` and `obstacles`. */
export function managerPaused(facts: Facts, what: 'change' | 'remove'): Finding[] {
  const { kube, obstacles, installation } = facts
  if (kube.reachable && installation?.error)
    return [
      managed.unknown(
        `migrate could not read which tool manages Cilium: ${installation.error}`,
        'run the command again',
      ),
    ]
  const manager = standingOf(facts).cilium?.manager
  if (!manager) return []
  const { kind, namespace, name } = manager
  const undoes = `${managerText(manager)} manages Cilium, and would ${what === 'change' ? 'undo this change' : 'install it again'}`
  const inSource =
    what === 'change'
      ? "put the new values, which migrate export writes, into that tool's source"
      : "remove Cilium from that tool's source"
  const paused = [managed.warns(`${undoes} when it is applied next`, `before that, ${inSource}`)]
  const active = (pause: string) => [
    managed.blocks(undoes, `${pause}. Before you let that tool sync again, ${inSource}`),
  ]
  if (kind === 'Addon') return paused
  if (kind === 'Application') {
    // An incident's facts lack the Applications.
    if (obstacles === undefined) return paused
    const syncs =
      obstacles.unread.Application !== undefined || obstacles.argo.some((one) => isApplicationOf(manager, one))
    return syncs
      ? active('remove syncPolicy.automated from the Application, in Git if the Application comes from there')
      : paused
  }
  const object = kube.flux.find((one) => one.kind === kind && one.namespace === namespace && one.name === name)
  // Its labels stay when the object is deleted.
  if (object === undefined) return []
  return object.suspended ? paused : active(`pause it: flux suspend ${kind.toLowerCase()} ${name} -n ${namespace}`)
}

/** For a plan. */
export function managerKeptAway(facts: Facts, what: 'change' | 'remove'): Finding[] {
  const found = manifestKeptAway(facts, what)
  return found.length > 0 ? found : managerPaused(facts, what)
}

/**
 * Nobody has to apply a manifest of K3s: each start of K3s does. Nothing urgent may wait for this check.
 * @param former an Addon that managed Cilium before its objects were deleted
 */
export function manifestKeptAway(facts: Facts, what: 'change' | 'remove', former?: string): Finding[] {
  const manager = standingOf(facts).cilium?.manager
  const addon = manager?.kind === 'Addon' ? manager.name : former
  const path = serversOf(facts)
    .flatMap(appliedBy)
    .find((one) => addonOf(one) === addon)
  if (path === undefined) return []
  return [
    managed.harms(
      [`manifest-applied:${path}`],
      `K3s' manifest ${path} manages Cilium. The next start of K3s would ${what === 'change' ? 'undo this change' : 'install it again'}`,
      `make K3s ignore that manifest. On every server, run: touch /var/lib/rancher/k3s/server/manifests/${skipOf(path)}`,
    ),
  ]
}

const asDeclared = about('cilium-as-declared', 'the running Cilium matches its Helm release')
const orTakeAway = 'Or stop K3s from managing the release, as migrate export explains, and set cilium.install to helm'

/** After a `helm upgrade` past K3s' HelmChart object, or a new image, any change of values would bring the old version back. */
export function versionAsDeclared({ installation }: Facts): Finding[] {
  const { declared, deployed, agentVersion } = installation ?? {}
  if (!declared?.version) return []
  const isTagNamed = (deployed ?? declared).values.includes(agentVersion ?? '')
  const other = [deployed?.version, isTagNamed ? null : agentVersion].find((one) => one && one !== declared.version)
  if (!other) return []
  return [
    asDeclared.blocks(
      `Cilium ${other} runs, but its release names ${declared.version}. A change of values would install ${declared.version}`,
      other === deployed?.version
        ? `give the HelmChart object kube-system/cilium the chart ${other}. ${orTakeAway}`
        : `upgrade the release to the chart ${other}, or make this change with the tool that upgraded Cilium`,
    ),
  ]
}

/**
 * Where helm's record differs from the HelmChart object. While K3s' Job or a run is still at work, the object is ahead of helm,
 * and nothing would be lost.
 */
export function valuesPastChartObject({ installation, kube }: Facts): string[] {
  const { declared, deployed } = installation ?? {}
  const isApplying = kube.pods.some(({ owner, phase }) => owner === 'Job/helm-install-cilium' && phase !== 'Succeeded')
  if (!declared || !deployed || isApplying || markOf(declared.values) !== undefined) return []
  const paths = differences(parseYaml(declared.values) ?? {}, parseYaml(deployed.values) ?? {})
  // K3s may add these itself.
  return paths.filter((path) => !isUnder(path, ['global']))
}

export const giveToChartObject =
  'give the HelmChart object kube-system/cilium the installed values: migrate export FOLDER, then kubectl apply -f FOLDER/helmchart.yaml'

/** Those of a HelmChartConfig stay through a change. Those of a `helm upgrade` do not. */
export function valuesAsDeclared(facts: Facts): Finding[] {
  const changed = valuesPastChartObject(facts).filter((path) => !isSetBy(facts.installation?.chartConfig, path))
  if (changed.length === 0) return []
  return [
    asDeclared.blocks(
      `helm has applied values that the HelmChart object lacks, and a change would undo them: ${firstFew(changed)}`,
      `${giveToChartObject}. ${orTakeAway}`,
    ),
  ]
}

export const chartConfigCheck = about('cilium-chart-config', 'no HelmChartConfig overrides the values of the plan')

/** One may be left from an earlier Cilium. Its values would apply from the first agent on, and no check has seen them. */
export function noChartConfig({ installation }: Facts): Finding[] {
  const paths = installation?.chartConfig?.paths ?? []
  if (paths.length === 0) return []
  return [
    chartConfigCheck.blocks(
      `${theChartConfig} would override the values of the move: ${firstFew(paths)}`,
      "to get its values after the move, save the HelmChartConfig to a file, and name that file as cilium.valuesFile. Then remove the HelmChartConfig from K3s' manifests, and run: kubectl -n kube-system delete helmchartconfig cilium",
    ),
  ]
}
