import { maskKnownPatterns } from '../access/ssh/secrets.ts'
import { visible, visibleLines } from '../base/visible.ts'
import type { Difference } from '../engine/json.ts'
import { type Finding, type Plan, type PlannedStep, type Target, wholeFix } from '../engine/model.ts'
import type { Operator, StepAnswer, StepInfo } from '../engine/operator.ts'
import { traitsOf } from '../library/builtin.ts'
import { isOfStage } from '../model/earlier-releases/stages.ts'
import { firstFew, withoutHowToAccept } from '../model/steps/finding.ts'
import { questionBefore, stretchAfter } from './decisions.ts'
import { movedText } from './event-text.ts'
import { entriesOf } from './findings-text.ts'
import { outageTexts } from './plan-phases.ts'
import { listedSteps, stepNumber } from './plan-summary.ts'
import { changesText, stepText } from './plan-text.ts'
import type { Renderer } from './renderer.ts'
import { paragraph, type TextOptions } from './table.ts'

export interface Choice<T extends string> {
  value: T
  name: string
}

/** Asks the person at the terminal; a fake in tests. */
export interface Ask {
  /** null: left with Ctrl-C. */
  select<T extends string>(message: string, choices: readonly Choice<T>[]): Promise<T | null>
}

/** The operator at the terminal sees what each step does, why, where and at what risk, then decides. */
export function guidedOperator(options: {
  ask: Ask
  write: (text: string) => void
  renderer: Pick<Renderer, 'paused'>
  plan: Plan
  text: TextOptions
  /** What a rollback of everything would do now. */
  rollbackPreview: () => Promise<{ text: string; costs: readonly string[] }>
}): Operator {
  const { ask, write, renderer, plan, text, rollbackPreview } = options
  const { paused = (question) => question() } = renderer
  /** The steps that the last answer covers. */
  let agreed: readonly string[] = []
  /** The harms that the preview of a rollback has named. */
  let costs: readonly string[] = []
  return {
    confirm: async (step, info) => (agreed.includes(step.stepId) ? 'go' : await paused(() => askStep(step, info))),
    mayStop: true,
    drift: (step, target, moved) => paused(() => askDrift(step, target, moved)),
    goOnWithout: async (cost) => costs.includes(cost) || (await paused(() => askWithout(cost))),
    undoCanary: (failure, question) => paused(() => askUndo(failure, question)),
  }

  async function askStep(due: PlannedStep, info: StepInfo): Promise<StepAnswer> {
    const { asked: step, first } = questionBefore(plan, due)
    const stretch = stretchAfter(plan, step.stepId)
    const later = outageTexts(stretch.steps).flatMap((one) =>
      paragraph(visible(one), text.width, '  Later steps interrupt ', '    '),
    )
    const about = (one: PlannedStep) => stepQuestion(plan, one, one === due ? info.tasks : [], text)
    const own = first.length === 0 ? [] : ['If you agree, your runbook does this first:', ...first.flatMap(about)]
    write(`\n${[...about(step), ...later, ...own].join('\n')}\n`)
    for (;;) {
      const answer = await ask.select(
        'Run this step?',
        stepChoices(step, step === due ? info : { ...info, tasks: [] }, stretch),
      )
      if (answer === 'go' || answer === 'go-on') {
        const covered = [...first, step, ...(answer === 'go' ? [] : stretch.steps)]
        agreed = covered.map(({ stepId }) => stepId).filter((stepId) => stepId !== due.stepId)
        return 'go'
      }
      if (answer === 'rollback') {
        const preview = await rollbackPreview()
        write(`\n${preview.text}\n`)
        costs = preview.costs
        if (await confirmsRollback(ask)) return answer
        continue
      }
      if (answer !== 'diff') return answer ?? 'stop'
      write(`\n${changesText(plan, [...first, step], { ...text, maxDiffLines: Number.POSITIVE_INFINITY })}\n`)
    }
  }

  function askWithout(cost: string): Promise<boolean> {
    write(`\n${paragraph(visible(cost), text.width).join('\n')}\n`)
    const no = 'No, stop here. Repair the problem, then run the rollback again'
    return agrees(ask, 'Continue the rollback?', { go: 'Yes, continue', stop: no })
  }

  function askUndo(failure: string, question: string): Promise<boolean> {
    write(`\n${visibleLines(maskKnownPatterns(failure))}\n`)
    const no = 'No, leave everything as it is, so that I can look for the cause'
    return agrees(ask, visible(question), { go: 'Yes, and then stop the run', stop: no })
  }

  async function askDrift(step: PlannedStep, target: Target, moved: readonly Difference[]): Promise<'accept' | 'stop'> {
    const lines = [`${visible(target)} has changed since the plan was made (step ${visible(step.stepId)}):`]
    write(`\n${[...lines, ...moved.map((one) => `  ${movedText(one)}`)].join('\n')}\n`)
    const answer = await ask.select('What now?', [
      { value: 'stop', name: 'Stop here. Check the node, then run migrate resume or make a new plan' },
      { value: 'accept', name: 'Continue, and adapt the change to the node as it is now' },
    ])
    return answer ?? 'stop'
  }
}

/** Enter takes the answer that is written first. Ctrl-C is a no. */
export async function agrees(ask: Ask, question: string, answers: Record<'go' | 'stop', string>): Promise<boolean> {
  const choices = Object.entries(answers).map(([value, name]) => ({ value, name }))
  return (await ask.select(question, choices)) === 'go'
}

/** One question for each harm. The first "no" ends them, and Ctrl-C is a no. */
export async function acceptsHarms(
  harms: readonly Finding[],
  { ask, write, file, text }: { ask: Ask; write: (text: string) => void; file: string; text: TextOptions },
): Promise<boolean> {
  for (const [at, harm] of harms.entries()) {
    const row = (label: string, words: string) => paragraph(visible(words), text.width, label, '    ')
    const lines = [
      ...row(harms.length === 1 ? 'Harm: ' : `Harm ${at + 1} of ${harms.length}: `, `${harm.detail}.`),
      ...row('  To avoid it: ', `${wholeFix({ ...harm, fix: withoutHowToAccept(harm.fix ?? '') })}.`),
      ...entriesOf([harm]).map((entry) => `  Rule: ${entry}`),
    ]
    write(`\n${lines.join('\n')}\n`)
    const go = visible(`Yes, and add to accept in ${file}: ${firstFew(harm.accept ?? [])}`)
    if (!(await agrees(ask, 'Accept this harm?', { stop: 'No, stop here', go }))) return false
  }
  return true
}

/** The question below the preview of a rollback. */
export const confirmsRollback = (ask: Ask): Promise<boolean> =>
  agrees(ask, 'Roll back?', { stop: 'No, leave everything as it is', go: 'Yes, roll back' })

/** What the operator reads before a decision: the step, its reason, risk and rollback, without diffs. */
function stepQuestion(plan: Plan, step: PlannedStep, tasks: StepInfo['tasks'], text: TextOptions): string[] {
  const summaries = {
    ...step,
    tasks: step.tasks.map((task) => ({ ...task, rendering: { summary: task.rendering.summary } })),
  }
  const [, ...about] = stepText(plan, summaries, { ...text, maxDiffLines: 0 })
  const begun = tasks.filter(({ status }) => status !== 'pending')
  return [
    ...paragraph(
      visible(step.title),
      text.width,
      `Step ${stepNumber(plan, step.stepId)} of ${listedSteps(plan).length}: `,
      '  ',
    ),
    ...(isOfStage(step) ? paragraph(visible(step.phaseTitle), text.width, '  ', '    ') : []),
    ...about,
    ...begun.map(({ target, status }) => `  earlier try on ${visible(target)}: ${status}`),
  ]
}

function stepChoices(
  step: PlannedStep,
  info: StepInfo,
  { steps, next }: ReturnType<typeof stretchAfter>,
): Choice<StepAnswer | 'go-on' | 'diff'>[] {
  const yes = step.pointOfNoReturn === undefined ? 'Yes' : 'Yes, give up the quick rollback'
  const until =
    next === undefined ? 'continue to the end without more questions' : `ask again at ${visible(next.stepId)}`
  const goOn = { value: 'go-on' as const, name: `${yes}, and ${until}` }
  const skip = { value: 'skip' as const, name: `Skip it: ${visible(step.skippable ?? '')}` }
  const rollBack = { value: 'rollback' as const, name: 'Roll back everything that this run changed' }
  // Enter takes the first choice, and must not end the trial out of habit.
  const endsTrial =
    traitsOf(step).undoneIn === 'commit' &&
    step.pointOfNoReturn !== undefined &&
    info.tasks.every(({ status }) => status === 'pending' || status === 'undone')
  const stop = {
    value: 'stop' as const,
    name: `${endsTrial ? 'No, stay in the trial' : 'Stop here'}. Continue later with: migrate resume`,
  }
  return [
    ...(endsTrial ? [stop] : []),
    { value: 'go', name: yes },
    ...(steps.length > 0 ? [goOn] : []),
    { value: 'diff', name: 'Show every change first' },
    ...(info.canSkip && step.skippable !== undefined ? [skip] : []),
    ...(endsTrial ? [] : [stop]),
    ...(info.canRollBack ? [rollBack] : []),
  ]
}

/** `--yes`: every step runs as planned, and any difference from the plan stops the run. */
export const unattendedOperator: Operator = {
  confirm: async () => 'go',
  drift: async () => 'stop',
}
