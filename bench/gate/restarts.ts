/** The stages after the move as parts of the gate, and what the plan announced for each. Pure. */
import type { PlannedStep } from '../../src/engine/model.ts'

export interface Restart {
  stages: string[]
  steps: PlannedStep[]
}

/** A part begins with each stage that restarts Cilium's agents, and has the following stages that don't. */
export function restartsOf(steps: readonly PlannedStep[]): Restart[] {
  const later = steps.filter(({ phaseId, stage }) => stage !== undefined && phaseId !== 'move')
  const restarts: Restart[] = []
  for (const [id, own] of Map.groupBy(later, ({ phaseId }) => phaseId)) {
    const last = restarts.at(-1)
    if (last === undefined || own.some(({ operation }) => operation === 'stage.agent-restarted'))
      restarts.push({ stages: [id], steps: own })
    else {
      last.stages.push(id)
      last.steps.push(...own)
    }
  }
  return restarts
}

export const announcedIn = (steps: readonly PlannedStep[]): string =>
  steps.flatMap(({ outage }) => outage?.what ?? []).join('\n')

const addressAway = /LoadBalancer\s+(Services,\s+until|addresses,\s+while)/

export const announcesAddressGap = (text: string): boolean => addressAway.test(text)

/** For how long these steps say that the address of a LoadBalancer Service stops answering. 0: they don't. */
export const addressGapMs = (steps: readonly PlannedStep[]): number =>
  Math.max(0, ...steps.flatMap(({ outage }) => (outage && announcesAddressGap(outage.what) ? outage.expectedMs : [])))
