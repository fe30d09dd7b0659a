/** The one rule by which every path gets its verdict: docs/diagnose-and-verify.md#the-verdict. Pure. */

/** `either`: it has not worked, and the cluster shows why. `unknown`: no record shows that it worked, or that it was meant to be closed. */
export type Should = 'answer' | 'stay closed' | 'either' | 'unknown'

/** `silent` has repeated: ../probes/repeats.ts. */
export type Result = 'answers' | 'silent' | 'untried'

export type Verdict = 'as-expected' | 'as-planned' | 'broken' | 'unknown'

/** Why a path may differ from its record. The plan, or the owner, has changed what is expected of it. */
const changes = {
  owner: 'the owner accepted the change, or made it',
  moved: 'its Service has another address',
  foretold: 'the plan has announced it',
  'read-differently': 'Cilium reads a policy differently',
  forbidden: 'policies forbid it',
  allowed: 'policies allow it',
} as const

/** Why its result proves nothing. */
type Doubt =
  | 'gone'
  | 'other-client'
  | 'no-witness'
  | 'policy-unknown'
  | 'server-down'
  | 'one-sample'
  | 'out-of-reach'
  | 'unsettled'
  | 'as-before'

export interface Edit {
  reason: keyof typeof changes | Doubt
  /** For people to read. Absent: `reason` says it all. */
  why?: string
}

export const isPlanned = (edit: Edit | null): boolean => edit !== null && edit.reason in changes

export const whyOf = ({ reason, why }: Edit): string =>
  why ?? (changes as Partial<Record<Edit['reason'], string>>)[reason] ?? 'its result proves nothing'

export const isAsExpected = (should: Should, result: Result): boolean =>
  should === 'either' || result === (should === 'stay closed' ? 'silent' : 'answers')

export function verdictOf(should: Should, result: Result, edit: Edit | null): Verdict {
  if (isAsExpected(should, result)) return 'as-expected'
  if (isPlanned(edit)) return 'as-planned'
  return edit !== null || result === 'untried' || should === 'unknown' ? 'unknown' : 'broken'
}
