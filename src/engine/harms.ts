/** A rollback is for a broken cluster. It refuses only what it can't do, and asks about everything else. */
import { FindingsError } from './gate-step.ts'
import { type Finding, isBlocking } from './model.ts'
import { type Operator, StoppedError } from './operator.ts'

/** Those that the inventory does not accept. One that does not block is avoided unless the operator agrees. */
export const openHarms = (findings: readonly Finding[]): Finding[] =>
  findings.filter(({ accept, kind }) => accept !== undefined && kind !== 'note')

/** @throws FindingsError if the rollback is impossible, or would do harm and nobody can be asked */
export function refuseRollback(findings: readonly Finding[], isAsked: boolean, command: string): void {
  const blockers = findings.filter(isBlocking)
  const impossible = blockers.filter(({ accept }) => accept === undefined)
  if (impossible.length > 0)
    throw new FindingsError("the rollback can't be made on the cluster as it is now", impossible, {
      next: `Fix these findings, and then run: ${command}`,
    })
  if (blockers.length > 0 && !isAsked)
    throw new FindingsError('the rollback would do harm that nobody has accepted, and stops here', blockers, {
      next: `To accept that with one answer, run in a terminal, without --yes: ${command}`,
    })
}

/** @returns the names of the harms to which the operator has agreed. @throws FindingsError, StoppedError */
export async function agreedHarms(
  findings: readonly Finding[],
  operator: Operator,
  command: string,
): Promise<string[]> {
  refuseRollback(findings, operator.goOnWithout !== undefined, command)
  const agreed: string[] = []
  for (const harm of openHarms(findings)) {
    if (harm.accept?.length === 0) continue
    if (await operator.goOnWithout?.(harm.detail)) agreed.push(...(harm.accept ?? []))
    else if (isBlocking(harm)) throw new StoppedError('the rollback stopped, as asked', { next: command })
  }
  return agreed
}
