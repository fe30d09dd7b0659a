/** What the values file says beside the settings of Cilium. Pure. */

import semver from 'semver'
import { valueAt } from '../../cluster/values/value-checks.ts'
import type { Finding } from '../../engine/model.ts'
import type { CiliumSettings } from '../../inventory/schema.ts'
import type { Rule } from '../../model/rules/rule.ts'
import type { PlanningContext } from '../../model/steps/declare.ts'
import { about, namesOf } from '../../model/steps/finding.ts'
import { isMoved, whereIs } from './as-run.ts'
import { aloneCheck, fileSafeAlone } from './file-alone.ts'
import { aboutOwnValues, type ValueSet, valueSets } from './value-sets.ts'

const releaseCheck = about('values-release', 'your file describes the release that is installed')

/** Whether Flux, Argo CD or K3s would take this release over as it is. */
function releaseSame({ wanted }: CiliumSettings, version: string): Finding[] {
  if (wanted === undefined) return []
  const { version: range, name, namespace, storage } = wanted.release
  const at = ({ line }: { line: number }) => `${wanted.file}:${line}`
  const second = (what: string, stated: typeof name, ours: string) =>
    stated === undefined || stated.text === ours
      ? []
      : releaseCheck.warns(
          `${at(stated)}: the release's ${what} is ${stated.text}${stated.absentKey ? ` without ${stated.absentKey}` : ''}, and migrate's is ${ours}. If you applied this file, it would install a second Cilium`,
          stated.absentKey ? `add ${stated.absentKey}: ${ours}` : `write ${ours} there`,
        )
  const otherVersion = () => {
    if (range === undefined || semver.satisfies(version, range.text)) return []
    const fix = `write ${version} there`
    return semver.validRange(range.text) === null
      ? releaseCheck.unsure(
          `${at(range)}: the chart's version is ${range.text}, which can't be compared with ${version}`,
          fix,
        )
      : releaseCheck.blocks(
          `${at(range)}: these values are for Cilium ${range.text}, and the cluster gets ${version}`,
          `${fix}, or change cilium.version in the inventory before the move`,
        )
  }
  return [
    otherVersion(),
    second('name', name, 'cilium'),
    second('namespace', namespace, 'kube-system'),
    second('storage namespace', storage, 'kube-system'),
  ].flat()
}

const imagesCheck = about('values-images', "your values name the images of the chart's release")

/** A copy of a chart's values.yaml names the images of its own release. Other checks go by the chart's version. */
function imagesSame(context: PlanningContext, { values, version }: ValueSet): Finding[] {
  const others = ['image', 'operator.image'].flatMap((image) => {
    const path = valueAt(values, `${image}.override`) ? `${image}.override` : `${image}.tag`
    const release = /(?:^|:)v(\d+\.\d+\.\d+)[^:/]*(?:@|$)/.exec(String(valueAt(values, path)))?.[1]
    return release === undefined || release === version.split('-')[0] ? [] : { path, release }
  })
  const path = others[0]?.path
  if (path === undefined) return []
  const detail = `${whereIs(context, path)}: ${path} is ${valueAt(values, path)}, and the chart and all checks are for ${version}`
  const fix = 'remove the tags and digests of the images, and any override, so that the chart chooses the images'
  // After the move, `cilium-version-kept` blocks a change.
  if (isMoved(context.facts)) return [imagesCheck.warns(detail, fix)]
  const names = namesOf('image-release', [...new Set(others.map(({ release }) => release))])
  return [
    imagesCheck.harms(
      names,
      `${detail}. So no check looks for the known faults of that image`,
      `${fix}. If you want that release, set cilium.version in the inventory to it`,
    ),
  ]
}

const repeatedCheck = about('values-repeated', 'no key appears twice in your values')

const keysOnce = ({ wanted }: CiliumSettings): Finding[] =>
  (wanted?.repeated ?? []).map(({ text, line }) =>
    repeatedCheck.warns(
      `${wanted?.file}:${line}: ${text} appears twice. helm uses only this later one, and ignores all of the earlier one`,
      'merge the two entries',
    ),
  )

export const fileDescribesRelease: Rule = {
  checks: [releaseCheck, imagesCheck, repeatedCheck, aloneCheck],
  accepts: {
    'image-release:VERSION':
      'a move installs an image of this release, although the chart and all checks are for another',
  },
  ...aboutOwnValues,
  reads: [],
  find(_now, run) {
    const last = valueSets(run).at(-1)
    if (last === undefined) return []
    const { cilium } = run.inventory
    return [
      ...releaseSame(cilium, last.version),
      ...imagesSame(run, last),
      ...keysOnce(cilium),
      ...(run.effects.has('prepares-stages') ? fileSafeAlone(run) : []),
    ]
  },
  reason:
    'Your own tool applies the values file after the run. It must find the same release and version there, and the values that `migrate` has added for K3s.',
  remedy:
    'Correct the line that the finding names. After the run, `migrate export` writes a complete copy of the file.',
  restsOn: { own: 'src/changes/release/exported.ts' },
  examples: [{ fires: { 'values.image.tag': 'v1.18.2' }, remedy: 'undo' }],
}
