/** A key that the chart ignores is no change, and neither is one that only repeats the chart's default. */
import semver from 'semver'
import { digestOf } from '../../engine/json.ts'
import { chartVersionOf } from '../cilium/standing.ts'
import type { PlanningContext } from '../steps/declare.ts'
import { ownValues } from './ends.ts'
import { differences, isSameValue, isUnder, type Values } from './paths.ts'
import { retiredKeys } from './retired-keys.ts'
import { valueAt } from './value-checks.ts'

const versionOf = ({ facts, inventory }: PlanningContext): string => chartVersionOf(facts) ?? inventory.cilium.version

/** What the chart said holds only for these values and this release. Saved facts may be of others. */
export const keysDigest = (context: PlanningContext): string =>
  digestOf({ values: ownValues(context), version: versionOf(context) })

/** The paths at which the two differ for the chart. Without its answer, only keys that it is known to have lost are left out. */
export function changesRead(context: PlanningContext, now: Values, end: Values): string[] {
  const { keys } = context.facts.chart ?? {}
  const { unread = [], defaults = {} } = keys?.digest === keysDigest(context) ? keys : {}
  const version = semver.coerce(versionOf(context)) ?? ''
  const lost = retiredKeys.filter(({ since, isRefused }) => !isRefused && semver.satisfies(version, `>=${since}`))
  const ignored = [...unread, ...lost.map(({ path }) => path)]
  // A null is no default: it deletes the chart's.
  const inForce = (values: Values, path: string) =>
    valueAt(values, path) === undefined ? defaults[path] : valueAt(values, path)
  return differences(now, end).filter(
    (path) => !isUnder(path, ignored) && !isSameValue(inForce(now, path), inForce(end, path)),
  )
}
