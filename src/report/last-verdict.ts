/** What the last check of the traffic found, by the journal. The last lines of a run and its report begin with it. Pure. */

import { type Finding, isBlocking, type Plan } from '../engine/model.ts'
import type { JournalEntry } from '../engine/records.ts'
import { isOfTraffic } from '../traffic/check.ts'
import { acceptedNames, changesTraffic } from './findings-text.ts'

export interface VerdictGroup {
  heading: string
  details: string[]
  isBroken: boolean
}

/** A rollback outdates what the run had found. */
export function lastFindings(journal: readonly JournalEntry[]): readonly Finding[] {
  const ofEntry = (entry: JournalEntry): readonly Finding[] | null => {
    if (entry.kind === 'rollback-finished') return entry.findings ?? []
    if (entry.kind === 'rollback-started') return []
    const findings = entry.kind === 'gate-passed' || entry.kind === 'stopped' ? (entry.findings ?? []) : []
    if (entry.kind === 'stopped' && findings.length > 0) return findings
    return findings.some(isOfTraffic) ? findings.filter((one) => isOfTraffic(one) || changesTraffic(one)) : null
  }
  return journal.map(ofEntry).findLast((findings) => findings !== null) ?? []
}

/** The worst first. Empty: every path that was tested is as expected. */
export function lastVerdict(journal: readonly JournalEntry[]): VerdictGroup[] {
  const findings = lastFindings(journal).filter(({ level, kind }) => level !== 'fine' && kind !== 'note')
  const {
    broken = [],
    warned = [],
    unknown = [],
  } = Object.groupBy(findings, (one) => (isBlocking(one) ? 'broken' : one.level === 'warns' ? 'warned' : 'unknown'))
  const groups = { Broken: broken, Warnings: warned, 'Not known': unknown }
  return Object.entries(groups).flatMap(([heading, found]) =>
    found.length === 0
      ? []
      : { heading, details: [...new Set(found.map(({ detail }) => detail))], isBroken: found === broken },
  )
}

export const passedFindings = (journal: readonly JournalEntry[]): Finding[] =>
  journal.flatMap((entry) => (entry.kind === 'gate-passed' ? entry.findings : []))

/** The owner may have accepted more harms since the plan was made. */
export const acceptedIn = (plan: Plan, journal: readonly JournalEntry[]): string[] =>
  acceptedNames([...plan.findings, ...passedFindings(journal)])
