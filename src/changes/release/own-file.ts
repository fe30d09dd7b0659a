/** The person's values file, with what the installed release has beyond it. Pure. */

import { isDeepStrictEqual } from 'node:util'
import semver from 'semver'
import { isMembers } from '../../base/files/yaml-value.ts'
import type { Entry } from '../../base/yaml-entries.ts'
import { parseYaml } from '../../base/yaml-text.ts'
import { needAt } from '../../cluster/values/needs.ts'
import { differences, type Values } from '../../cluster/values/paths.ts'
import { inForce } from '../../cluster/values/usual-defaults.ts'
import { valueAt } from '../../cluster/values/value-checks.ts'
import type { CiliumSettings } from '../../inventory/schema.ts'
import { completedFile, isApplication } from '../../inventory/values-file/completed.ts'
import type { Wanted } from '../../inventory/values-file/wanted.ts'
import { firstFew } from '../../model/steps/finding.ts'
import { argoReason, type Release, valuesForArgo } from './exported.ts'

interface OwnFile {
  /** null: the values could not be written into it. */
  text: string | null
  /** How many values it lacked, or had otherwise. */
  added: number
  /** Why it may still differ from the installed release. */
  remarks: string[]
}

/** Key by key, also where keys have dots: comments may stand between them. */
function entriesFor(written: unknown, installed: unknown, path: string[] = []): Entry[] {
  if (isDeepStrictEqual(written, installed)) return []
  if (!isMembers(installed)) return [{ path, value: installed }]
  const members = isMembers(written) ? written : {}
  return Object.entries(installed).flatMap(([key, value]) => entriesFor(members[key], value, [...path, key]))
}

function reasonFor(path: string, cilium: Pick<CiliumSettings, 'values'>): string {
  const isOfInventory = valueAt(cilium.values, path) !== undefined
  return isOfInventory ? 'cilium.values in the inventory' : (needAt(path)?.why ?? 'the installed release has it')
}

function remarksOn({ file, values, release }: Wanted, installed: Values, version: string): string[] {
  const own = differences(values, installed).filter(
    (path) =>
      valueAt(installed, path) === undefined &&
      ![{}, inForce({}, path)].some((same) => isDeepStrictEqual(valueAt(values, path), same)),
  )
  const stated = release.version
  const isOther = stated && semver.validRange(stated.text) && !semver.satisfies(version, stated.text)
  return [
    ...(own.length > 0
      ? [
          `The release lacks these values of ${file}: ${firstFew(own)}. Unless they are the chart's defaults, applying your file changes Cilium. To let migrate make that change first, with its checks and the timers that restore a cut-off node's network: migrate plan`,
        ]
      : []),
    ...(isOther ? [`${file}:${stated.line} asks for the chart ${stated.text}, and ${version} is installed.`] : []),
  ]
}

/** @param text of the file that `wanted` was read from */
export function ownFile(
  text: string,
  wanted: Wanted,
  cilium: Pick<CiliumSettings, 'values'>,
  release: Release,
): OwnFile {
  const installed: Values = parseYaml(release.values) ?? {}
  const values = isApplication(text, wanted.file) ? valuesForArgo(installed) : installed
  const forArgo = differences(installed, values)
  const entries = entriesFor(wanted.values, values).map((entry) => {
    const path = entry.path.join('.')
    const why = forArgo.includes(path) ? argoReason : reasonFor(path, cilium)
    return {
      ...entry,
      comment: `${valueAt(wanted.values, path) === undefined ? 'Added' : 'Changed'} by migrate: ${why}`,
    }
  })
  const completed = completedFile(text, wanted, entries)
  const paths = entries.map(({ path }) => path.join('.')).join(', ')
  return {
    text: completed,
    added: entries.length,
    remarks:
      completed === null
        ? [
            `migrate wrote no copy of ${wanted.file}, because it can't edit a parameter or a YAML alias there. Before you apply that file, copy these values into it from ${forArgo.length > 0 ? 'argocd' : 'values'}.yaml: ${paths}`,
          ]
        : remarksOn(wanted, installed, release.version),
  }
}
