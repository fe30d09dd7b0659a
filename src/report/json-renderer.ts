import { z } from 'zod'
import { printedJson } from '../base/visible.ts'
import { type EngineEvent, eventBodies, type PrintedEvent } from '../engine/events.ts'
import { otherId } from '../model/steps/finding.ts'
import type { Now, Renderer } from './renderer.ts'

export const eventKinds = Object.keys(eventBodies) as EngineEvent['kind'][]

/** One line of `--json` for each `kind` of event. Diffs are in the plan, not here. */
export function eventLineSchema(kind: EngineEvent['kind']): z.ZodType {
  return z.strictObject({ time: z.iso.datetime(), kind: z.literal(kind), ...eventBodies[kind] })
}

/** Steps are named by their ids. Their content is in the plan: `migrate plan --json`. */
function lean(event: EngineEvent): object {
  switch (event.kind) {
    case 'run-started': {
      const { kind, runId, resumed, plan } = event
      const steps = plan.steps.map(({ stepId: id, title, phaseId, tasks }) => ({
        stepId: id,
        title,
        phaseId,
        targets: tasks.map((planned) => planned.target),
      }))
      return { kind, runId, planId: plan.id, cluster: plan.cluster, resumed, steps }
    }
    case 'step-asked':
    case 'step-started':
      return { kind: event.kind, stepId: event.step.stepId }
    case 'gate-waiting':
    case 'gate-passed':
      // A person's runbook may make findings without ids, and a line that its schema refuses would end the run.
      return { ...event, findings: event.findings.map((finding) => ({ id: otherId, ...finding })) }
    default:
      return event
  }
}

/** What happens in a run, as one line of `--json`. Later releases may add kinds and keys. */
export type RunEvent = { time: string } & PrintedEvent

const lineOf = (event: EngineEvent, nowMs: number): string =>
  printedJson({ time: new Date(nowMs).toISOString(), ...lean(event) })

export const eventLine = (event: EngineEvent, nowMs: number): RunEvent => JSON.parse(lineOf(event, nowMs))

/** One event per line. Each is checked against its schema before it is written. */
export function jsonRenderer(write: (text: string) => void, now: Now): Renderer {
  return {
    handle(event) {
      // Parsed again, so the check sees exactly what is written.
      const line = lineOf(event, now())
      eventLineSchema(event.kind).parse(JSON.parse(line))
      write(line)
    },
  }
}
