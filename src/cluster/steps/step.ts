import { z } from 'zod'
import { InputError } from '../../base/errors.ts'
import type { ChangeStep, GateStep, Phase, RecordStep } from '../../engine/model.ts'
import type { Facts } from '../facts/facts.ts'
import type { World } from './world.ts'

export type Change = ChangeStep<Facts, World>
export type Gate = GateStep<Facts>
export type Recording = RecordStep<Facts>

/** A gate that is checked when planning (`migrate preflight` shows it), and again just before the first change. */
export const preflightGate = (
  id: string,
  title: string,
  why: string,
  reads: Gate['reads'],
  check: Gate['check'],
): Gate => ({ kind: 'gate', id, title, why, reads, check, timeoutMs: minutes(1), preflight: true })

export const all = (facts: Facts): string[] => Object.keys(facts.nodes)
export const phase = (
  id: string,
  title: string,
  steps: readonly (Change | Gate | Recording)[],
): Phase<Facts, World> => ({
  id,
  title,
  steps,
})

export const minutes = (count: number): number => count * 60_000

/** Names of the nodes with a role, in the inventory's order. The lifeboat comes last, so it is stopped last. */
export function nodesOfRole(facts: Facts, role: 'server' | 'agent', lifeboat?: string): string[] {
  const names = Object.values(facts.nodes)
    .filter((node) => node.unit.role === role)
    .map((node) => node.name)
  return [...names.filter((name) => name !== lifeboat), ...names.filter((name) => name === lifeboat)]
}

const schema = z.strictObject({})
export type NoParams = z.infer<typeof schema>

/** For parameters that a runbook does not have, and for wrong values. */
export function wrongParams(runbook: string, { issues }: z.ZodError, next: string): InputError {
  const unknown = issues.flatMap((issue) => (issue.code === 'unrecognized_keys' ? issue.keys : []))
  const options = (names: readonly PropertyKey[]) => names.map((name) => `--${String(name)}`).join(', ')
  const what =
    unknown.length > 0
      ? `does not take ${options(unknown)}`
      : `needs a valid ${options(issues.flatMap(({ path }) => path.slice(0, 1))) || 'set of parameters'}`
  return new InputError(`${runbook} ${what}`, { next })
}

/** For runbooks that take no parameters. */
export const noParams =
  (name: string) =>
  (input: unknown): NoParams => {
    const parsed = schema.safeParse(input ?? {})
    if (parsed.success) return parsed.data
    throw wrongParams(name, parsed.error, 'This runbook takes no parameters: remove --order, --policies and --to.')
  }

/** Whether a plan would find nothing to do for any of these steps. */
export const isDone = (facts: Facts, steps: readonly Change[]): boolean =>
  steps.every((step) => step.targets(facts).every((target) => step.operation.diff(facts, target) === null))
