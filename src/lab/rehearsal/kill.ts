import type { Plan, PlannedStep } from '../../engine/model.ts'
import { listedSteps } from '../../report/plan-summary.ts'

/** Operations that save or measure, and leave the cluster as it is. */
const looking = new Set(['backup.taken', 'etcd.snapshot', 'sqlite.backup', 'database.backup', 'probe.measuring'])

/**
 * The step in which a rehearsal kills the run: the last one with an outage, where a kill hurts most. Without outages,
 * the one in the middle of the changes.
 * @returns undefined: the plan changes nothing
 */
export function stepToKill(plan: Plan): PlannedStep | undefined {
  const changing = listedSteps(plan).filter(({ tasks, operation = '' }) => tasks.length > 0 && !looking.has(operation))
  return changing.findLast(({ outage }) => outage !== undefined) ?? changing[Math.floor(changing.length / 2)]
}
