/** What the values file says beside the settings of Cilium. Pure. */
import semver from 'semver'
import { valueAt } from '../../cluster/values/value-checks.ts'
import type { Finding } from '../../engine/model.ts'
import type { CiliumSettings } from '../../inventory/schema.ts'
import type { PlanningContext } from '../../model/steps/declare.ts'
import { about, namesOf } from '../../model/steps/finding.ts'
import { isMoved } from './as-run.ts'
import { whereIs } from './checks.ts'
import type { ValueSet } from './value-sets.ts'

/** Whether Flux, Argo CD or K3s would take this release over as it is. */
function releaseSame({ wanted }: CiliumSettings, version: string): Finding[] {
  if (wanted === undefined) return []
  const here = about('values-release', 'your file describes the release that is installed')
  const { version: range, name, namespace, storage } = wanted.release
  const at = ({ line }: { line: number }) => `${wanted.file}:${line}`
  const second = (what: string, stated: typeof name, ours: string) =>
    stated === undefined || stated.text === ours
      ? []
      : [
          here.warns(
            `${at(stated)}: the release's ${what} is ${stated.text}${stated.absentKey ? ` without ${stated.absentKey}` : ''}, and migrate's is ${ours}. If you applied this file, it would install a second Cilium`,
            stated.absentKey ? `add ${stated.absentKey}: ${ours}` : `write ${ours} there`,
          ),
        ]
  const otherVersion = () => {
    if (range === undefined || semver.satisfies(version, range.text)) return []
    const fix = `write ${version} there`
    return semver.validRange(range.text) === null
      ? [
          here.unsure(
            `${at(range)}: the chart's version is ${range.text}, which can't be compared with ${version}`,
            fix,
          ),
        ]
      : [
          here.blocks(
            `${at(range)}: these values are for Cilium ${range.text}, and the cluster gets ${version}`,
            `${fix}, or change cilium.version in the inventory before the move`,
          ),
        ]
  }
  return [
    ...otherVersion(),
    ...second('name', name, 'cilium'),
    ...second('namespace', namespace, 'kube-system'),
    ...second('storage namespace', storage, 'kube-system'),
  ]
}

/** A copy of a chart's values.yaml names the images of its own release. Other checks go by the chart's version. */
function imagesSame(context: PlanningContext, { values, version }: ValueSet): Finding[] {
  const others = ['image', 'operator.image'].flatMap((image) => {
    const path = valueAt(values, `${image}.override`) ? `${image}.override` : `${image}.tag`
    const release = /(?:^|:)v(\d+\.\d+\.\d+)[^:/]*(?:@|$)/.exec(String(valueAt(values, path)))?.[1] ?? version
    return release === version ? [] : { path, release }
  })
  const path = others[0]?.path
  if (path === undefined) return []
  const check = about('values-images', "your values name the images of the chart's release")
  const detail = `${whereIs(context, path)}: ${path} is ${valueAt(values, path)}, and the chart and all checks are for ${version}`
  const fix = 'remove the tags and digests of the images, and any override, so that the chart chooses the images'
  // After the move, `cilium-version-kept` blocks a change.
  if (isMoved(context.facts)) return [check.warns(detail, fix)]
  const names = namesOf('image-release', [...new Set(others.map(({ release }) => release))])
  return [
    check.harms(
      names,
      `${detail}. So no check looks for the known faults of that image`,
      `${fix}. If you want that release, set cilium.version in the inventory to it`,
    ),
  ]
}

const keysOnce = ({ wanted }: CiliumSettings): Finding[] =>
  (wanted?.repeated ?? []).map(({ text, line }) =>
    about('values-repeated', 'no key appears twice in your values').warns(
      `${wanted?.file}:${line}: ${text} appears twice. helm uses only this later one, and ignores all of the earlier one`,
      'merge the two entries',
    ),
  )

export const fileFits = (context: PlanningContext, last: ValueSet): Finding[] => [
  ...releaseSame(context.inventory.cilium, last.version),
  ...imagesSame(context, last),
  ...keysOnce(context.inventory.cilium),
]
