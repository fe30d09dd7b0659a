/**
 * Planning is pure, and a person's step has its own way to look at a node. So what it sees becomes a fact like any other: read
 * before planning, kept in the plan file, and read again before the step runs.
 */
import { InputError } from '../base/errors.ts'
import { allEnded } from '../engine/all-ended.ts'
import type { Json } from '../engine/json.ts'
import type { FactsReader, Target } from '../engine/model.ts'
import type { Facts } from '../model/facts/facts.ts'
import type { Access } from './target.ts'

/** What `step` and `check` add to a step of the engine. */
export interface Question {
  /** Whether a plan needs the answers. */
  readonly isPlanned: boolean
  targets(facts: Facts): readonly Target[]
  /** Changes nothing. */
  ask(access: Access, target: Target): Promise<Json>
}

export interface Asking {
  readonly id: string
  readonly question: Question
  /** The line of the runbook that defines it. */
  readonly place: string | undefined
}

export const isAsking = <Step extends object>(step: Step): step is Step & Asking => 'question' in step

/** The family of facts that holds a step's answers. */
export const familyOf = (stepId: string): string => `answers of ${stepId}`

export const readAgain = 'Plan again without --facts, so that the cluster is read again'

/** @throws InputError when the facts were read for another runbook */
export function answerOf(facts: Facts, stepId: string, target: Target): Json {
  const answer = facts.answers?.[familyOf(stepId)]?.[target]
  if (answer !== undefined) return answer
  throw new InputError(`the saved cluster facts lack what the step ${stepId} reads on ${target}`, { next: readAgain })
}

/** The same reader, which also knows the families of these steps. */
export function withAnswers(reader: FactsReader<Facts>, access: Access, steps: readonly Asking[]): FactsReader<Facts> {
  if (steps.length === 0) return reader
  return {
    problem: reader.problem,
    async read(families, targets, previous, records) {
      const asked = steps.filter(({ id }) => families.includes(familyOf(id)))
      const facts = await reader.read(families, targets, previous, records)
      const answers = { ...previous?.answers }
      for (const { id, question } of asked) {
        const wanted = question.targets(facts).filter((one) => typeof targets === 'string' || targets.includes(one))
        const read = await allEnded(wanted.map(async (target) => [target, await question.ask(access, target)] as const))
        answers[familyOf(id)] = { ...answers[familyOf(id)], ...Object.fromEntries(read) }
      }
      return { ...facts, answers }
    },
  }
}
