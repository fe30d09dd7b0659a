import { BlockedError, InputError, MigrateError, messageOf, nullIfFailed } from '../base/errors.ts'
import { visible } from '../base/visible.ts'
import { JournalFailure } from './journal.ts'
import {
  type ChangeStep,
  type Finding,
  type GateStep,
  isBlocking,
  type PlannedStep,
  type Records,
  type Target,
  wholeFix,
} from './model.ts'
import { nextCommandText } from './next-commands.ts'
import { untilStopped, WaitStopped } from './operator.ts'
import { awaiting, isUnexplained, limitAfterProgress, newFindings, retries } from './patience.ts'
import { deletion, refuseObstacle, type Session, stepsAfter, stopRun } from './session.ts'

export const factsRead = { id: 'facts-read', title: 'the cluster can be read' } as const

/**
 * Checks until nothing blocks. Pre-flight gates in a row judge one reading, as they do in a plan, until one of them has to wait.
 * @throws BlockedError with what blocks and is not in progress, or with what still blocks when the time is up
 */
export async function runGate(session: Session, planned: PlannedStep, step: GateStep): Promise<void> {
  const { context, journal } = session
  const { clock, interrupts, inProgress } = context
  const beganMs = clock.nowMs()
  let limitMs = step.timeoutMs
  const isNew = newFindings()
  const records = await loadRecords(session)
  const retry = retries(clock)
  const isRead = session.readFor.includes(step.id)
  const following = gatesAfter(session, step)
  const together = [...new Set([step, ...following].flatMap(({ reads }) => reads))]
  // No task is running, so the first Ctrl-C ends the check at once.
  const unlessStopped = <Result>(work: () => Promise<Result>): Promise<Result> =>
    untilStopped(interrupts.stop, work).catch((error: unknown) => {
      if (!(error instanceof WaitStopped)) throw error
      return stopRun(session, `stopped while waiting: ${planned.title}`, planned.stepId)
    })
  let families: readonly string[] = together
  let firstFailed: string | undefined
  for (let isFirst = true; ; isFirst = false) {
    const lookBeganMs = clock.nowMs()
    const unread = isFirst && isRead ? null : await unlessStopped(() => read(session, step, families, records))
    if (unread === null && step.preflight !== true) await refuseObstacle(session, step.id)
    const findings = unread === null ? step.check(session.facts, records, notesOf(session)) : [unread]
    const found = findings.filter(isBlocking)
    if (found.length === 0) {
      await journal.append({ kind: 'gate-passed', stepId: step.id, findings: [...findings] })
      context.emit({ kind: 'gate-passed', stepId: step.id, findings })
      session.readFor = [...(isFirst ? following : []), ...alsoReadFor(session, step)].map(({ id }) => id)
      return
    }
    firstFailed ??= new Date(clock.nowMs()).toISOString()
    const why = step.isLimitFixed
      ? 'your check has time left'
      : (step.inProgress ?? inProgress?.find)?.(session.facts, families)
    const explained = awaiting(why, findings)
    const blockers = explained.filter(isBlocking)
    const deleted = await deletion(session)
    if (deleted !== null) {
      await journal.append({ kind: 'stopped', reason: `blocked: ${deleted.message}` })
      throw new BlockedError(deleted.message, deleted.context)
    }
    const waitedMs = clock.nowMs() - beganMs
    if (isNew(linesOf(blockers).join()) && !step.isLimitFixed) limitMs = limitAfterProgress(step.timeoutMs, waitedMs)
    const remainingMs = limitMs - waitedMs
    const pauseMs = retry(blockers, lookBeganMs)
    if (remainingMs <= 0 || pauseMs === null) {
      const reopened = await reopenSteps(session, step.id)
      await journal.append({
        kind: 'stopped',
        reason: `blocked: the check "${planned.title}" failed`,
        findings: blockers,
        firstFailed,
      })
      throw blocked(session, planned, blockers, reopened)
    }
    const more = !step.isLimitFixed && found.some(isUnexplained) ? (inProgress?.reads ?? []) : []
    families = [...new Set([...step.reads, ...more])]
    context.emit({ kind: 'gate-waiting', stepId: step.id, remainingMs, findings: explained })
    await unlessStopped(() => clock.sleep(Math.min(pauseMs, remainingMs), interrupts.stop))
  }
}

/** The pre-flight gates that follow this one without another step between, and ask the same targets. */
function gatesAfter(session: Session, gate: GateStep): GateStep[] {
  if (gate.preflight !== true) return []
  const gates: GateStep[] = []
  for (const step of stepsAfter(session, gate.id)) {
    if (step?.kind !== 'gate' || step.preflight !== true || step.targets !== gate.targets) break
    gates.push(step)
  }
  return gates
}

/** The next step, if it is a gate that reads nothing else. */
function alsoReadFor(session: Session, gate: GateStep): GateStep[] {
  const [next] = stepsAfter(session, gate.id)
  const isCovered =
    next?.kind === 'gate' && next.targets === gate.targets && next.reads.every((one) => gate.reads.includes(one))
  return isCovered && gate.preflight !== true ? [next] : []
}

const notesOf = ({ state }: Session): Record<string, string> =>
  Object.fromEntries(state().notes.map(({ key, message }) => [key, message]))

/** Facts that can't be read are an unknown finding: the gate waits for them too. null: they were read. */
async function read(
  session: Session,
  step: GateStep,
  families: readonly string[],
  records: Records,
): Promise<Finding | null> {
  try {
    session.facts = await session.context.reader.read(families, step.targets ?? 'all', session.facts, records)
    return null
  } catch (error) {
    // Waiting would hide a bug, and does not help where a person must act.
    const ends = [BlockedError, InputError, JournalFailure].some((kind) => error instanceof kind)
    if (!(error instanceof MigrateError) || ends) throw error
    const { host } = error.context
    const target = host === undefined ? {} : { target: host }
    return {
      ...factsRead,
      level: 'unknown',
      detail: messageOf(error),
      ...target,
      inProgress: 'migrate is trying to read it again',
    }
  }
}

export async function loadRecords(session: Session): Promise<Records> {
  const saved = [...session.state().records.values()]
  const loaded = await Promise.all(
    saved.map(async ({ name, file, sha256 }) => [name, await session.context.records.load(file, sha256)] as const),
  )
  // `load` has checked the digest, so these are the facts that a record step of this run saved.
  return Object.fromEntries(loaded) as Records
}

/** Findings that failed, for an error. What a finding quotes can't begin a line of its own. */
export const linesOf = (findings: readonly Finding[]): string[] =>
  findings
    .map((finding) => ({ ...finding, fix: wholeFix(finding) }))
    .flatMap(({ title, target, detail, fix }) => [
      `  Expected${target === undefined ? '' : ` on ${target}`}: ${title}`,
      `    Found: ${detail}`,
      ...(fix === undefined ? [] : [`    To do: ${fix}`]),
    ])
    .map(visible)

/**
 * Reopens the steps that this gate or an earlier one checks again, on the targets where something is left to do. A target can have
 * hidden it for a moment, or something has written it again.
 * @returns their titles
 */
async function reopenSteps(session: Session, gateId: string): Promise<string[]> {
  const { context, journal, state, steps } = session
  const order = context.plan.steps.map(({ stepId }) => stepId)
  const gates = new Set(order.slice(0, order.indexOf(gateId) + 1))
  const titles: string[] = []
  for (const { stepId, title, targets = [] } of context.plan.steps) {
    const step = steps.get(stepId)
    if (step?.kind !== 'change' || !gates.has(step.checkedAgainBy ?? '') || !state().checkpoints.includes(stepId))
      continue
    const again = await targetsWithWork(session, step, targets)
    for (const target of again) await journal.append({ kind: 'reopened', stepId, target })
    if (again.length > 0) titles.push(`${title} (${again.join(', ')})`)
  }
  return titles
}

/** The targets on which the step has something left to do. Empty if they can't be read: the gate's own error matters more. */
async function targetsWithWork(
  session: Session,
  { operation }: ChangeStep,
  targets: readonly Target[],
): Promise<readonly Target[]> {
  const facts = await session.context.reader.read(operation.reads, targets, session.facts).catch(nullIfFailed)
  if (facts === null) return []
  session.facts = facts
  return targets.filter((target) => operation.diff(session.facts, target) !== null)
}

function blocked(
  { context, state }: Session,
  planned: PlannedStep,
  findings: readonly Finding[],
  reopened: readonly string[],
): BlockedError {
  const again =
    reopened.length === 0
      ? []
      : ['migrate resume first runs these steps again:', ...reopened.map((title) => `  ${title}`)]
  const head = [`the check "${planned.title}" failed`, context.safeWayBack?.(state()) ?? []].flat().join('\n')
  const about = { step: planned.stepId, nextCommand: nextCommandText(state()) }
  return new FindingsError(head, findings, about, again)
}

/** A check has failed. */
export class FindingsError extends BlockedError {
  readonly head: string
  readonly findings: readonly Finding[]

  constructor(
    head: string,
    findings: readonly Finding[],
    context: MigrateError['context'] = {},
    more: readonly string[] = [],
  ) {
    super([head, ...linesOf(findings), ...more].join('\n'), { next: 'Fix the problems above', ...context })
    this.head = head
    this.findings = findings
  }
}
