import { z } from 'zod'
import { FailedError } from '../base/errors.ts'
import { CLUSTER, type Finding, type GateStep, type Target } from '../engine/model.ts'
import type { Facts } from '../model/facts/facts.ts'
import { findingsOf, otherId } from '../model/steps/finding.ts'
import { type Asking, answerOf, familyOf } from './answers.ts'
import { id, isFunction, parseDefinition, text } from './definition.ts'
import { placeOf } from './place.ts'
import type { Step } from './runbook.ts'
import {
  type Access,
  callOn,
  type On,
  onSchema,
  readLimitMs,
  type StepContext,
  targetsOf,
  timeoutSchema,
} from './target.ts'

/** A `Response` and the output of a command have `ok`. */
type Verdict = boolean | { readonly ok: boolean }

export interface CheckDefinition {
  /** In kebab-case, and unique in the runbook. */
  id: string
  /** What must be true: "Home Assistant answers". */
  title: string
  /** Default: `cluster`. */
  on?: On
  /** Changes nothing. When it throws, the check does not pass, and the error says why. */
  passes(context: StepContext): Verdict | Promise<Verdict>
  why?: string
  /** What the operator can do when it does not pass. */
  fix?: string
  /** Also tried by `preflight` and `plan`: if it does not pass then, no run begins. */
  preflight?: boolean
  /** How long a run tries again before it stops. Default: one minute. */
  timeoutMs?: number
}

const definitionSchema = z.strictObject({
  id,
  title: text,
  on: onSchema.optional(),
  passes: isFunction,
  why: text.optional(),
  fix: text.optional(),
  preflight: z.boolean().optional(),
  timeoutMs: timeoutSchema.optional(),
})

/**
 * A step that changes nothing. The run continues only when the check passes.
 * @throws InputError with the file, line and key of a mistake
 */
export function check(definition: CheckDefinition): Step {
  const place = placeOf()
  parseDefinition('check', definitionSchema, definition, place)
  const { id, title, on = 'cluster', preflight = false, timeoutMs = 60_000 } = definition
  const { why = 'Your runbook adds this check.', fix = `open your runbook, and see what the check ${id} tests` } =
    definition
  const targets = (facts: Facts): Target[] => targetsOf(on, facts, place)
  const finding = (facts: Facts, target: Target): Finding => {
    const problem = answerOf(facts, id, target)
    const here = findingsOf(otherId, title, target === CLUSTER ? undefined : target)
    return problem === null ? here.fine('the check passed') : here.blocks(String(problem), fix)
  }
  const made: GateStep<Facts> & Asking = {
    kind: 'gate',
    id,
    title,
    why,
    timeoutMs,
    isLimitFixed: true,
    preflight,
    place,
    reads: [familyOf(id)],
    check: (facts) => targets(facts).map((target) => finding(facts, target)),
    question: { isPlanned: preflight, targets, ask: (access, target) => problemOn(definition, access, target) },
  }
  return made
}

/** null: it passes. */
async function problemOn({ passes }: CheckDefinition, access: Access, target: Target): Promise<string | null> {
  try {
    const verdict: unknown = await callOn(access, { target, mode: 'read', timeoutMs: readLimitMs }, passes)
    const { ok = verdict, status, exitCode } = Object(verdict)
    if (ok === true) return null
    if (ok !== false) return 'the function passes returned neither true nor false'
    if (typeof status === 'number') return `HTTP status ${status}`
    return typeof exitCode === 'number' ? `exit code ${exitCode}` : 'the check did not pass'
  } catch (error) {
    if (error instanceof FailedError) return error.message.slice(0, 2000)
    throw error
  }
}
