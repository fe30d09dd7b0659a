/** A key that the chart ignores is no change, and neither is one that only repeats the chart's default. */
import type { PlanningContext } from '../../model/steps/declare.ts'
import { differences, isSameValue, type Values } from './paths.ts'
import { retiredBy } from './retired-keys.ts'
import { valueAt } from './value-checks.ts'
import { keysKnown, versionOf } from './written.ts'

/** `a`, `a.b` and `a.b.c` */
const withParents = (path: string): string[] => path.split('.').map((_, at, keys) => keys.slice(0, at + 1).join('.'))

/** The paths at which the two differ for the chart. Without its answer, only keys that it is known to have lost are left out. */
export function changesRead(context: PlanningContext, now: Values, end: Values): string[] {
  const { unread = [], defaults = {} } = keysKnown(context) ?? {}
  const lost = retiredBy(versionOf(context)).filter(({ isRefused }) => !isRefused)
  const ignored = new Set([...unread, ...lost.map(({ path }) => path)])
  // A null is no default: it deletes the chart's.
  const inForce = (values: Values, path: string) =>
    valueAt(values, path) === undefined ? defaults[path] : valueAt(values, path)
  return differences(now, end).filter(
    (path) =>
      !withParents(path).some((one) => ignored.has(one)) && !isSameValue(inForce(now, path), inForce(end, path)),
  )
}
