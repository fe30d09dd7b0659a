import semver from 'semver'
import type { PlanningContext } from '../steps/declare.ts'

/** Up to 0.18.0, plans promised one restart at a time, or had the steps of `waves`. Their runs keep that. */
export const isPlannedWithoutWaves = ({ begun }: Pick<PlanningContext, 'begun'>): boolean =>
  begun !== undefined && semver.lt(semver.coerce(begun.toolVersion) ?? '0.0.0', '0.19.0')
