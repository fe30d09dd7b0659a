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

const addressAway = /LoadBalancer (?:Services|addresses), (?:until|while|from)/

/** For how long these steps say that the address of a LoadBalancer Service stops answering. 0: they don't. */
export const addressGapMs = (steps: readonly PlannedStep[]): number =>
  Math.max(0, ...steps.flatMap(({ outage }) => (outage && addressAway.test(outage.what) ? outage.expectedMs : [])))

/** The same by the preview of a rollback, which has the time after a colon. */
export function addressGapInPreviewMs(said: string): number {
  const withTime = new RegExp(`${addressAway.source}[^:]*: (?:(\\d+) min\\b ?)?(?:([\\d.]+) s\\b)?`, 'g')
  const found = [...said.replaceAll(/\s+/g, ' ').matchAll(withTime)]
  return Math.max(0, ...found.map(([, minutes = 0, seconds = 0]) => (60 * Number(minutes) + Number(seconds)) * 1000))
}
