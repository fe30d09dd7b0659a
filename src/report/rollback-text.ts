import { visible } from '../base/visible.ts'
import { checkpointName } from '../engine/checkpoint-name.ts'
import type { Finding, Plan, PlannedStep } from '../engine/model.ts'
import type { RunState } from '../engine/state.ts'
import type { RollbackStep } from '../engine/undo.ts'
import { furtherText, type NothingToUndo } from '../run/rollback-runs.ts'
import { findingsText } from './findings-text.ts'
import { outageText, roughly, undoText } from './plan-summary.ts'
import { type RollbackEffects, rollbackEffects } from './rollback-effects.ts'
import { coloursOf, indentedTable, paragraph, type TextOptions, wrap } from './table.ts'

export interface Rollback {
  runId: string
  plan: Plan
  state: RunState
  /** The id of the checkpoint that is kept. */
  to: string | null
  /** Of its pre-flight. */
  findings?: readonly Finding[]
}

/** For a rollback in reverse order: what it interrupts and leaves unprotected, then what it will undo, in its order. */
export function rollbackText(
  { runId, plan, state, steps, to, findings = [] }: Rollback & { steps: readonly RollbackStep[] },
  { colour, width }: TextOptions,
): string {
  const title = visible(`Rollback of run ${runId}${to === null ? '' : ` to ${checkpointName(to)}`}`)
  if (steps.length === 0) return `${wrap(`${title}: there is nothing to undo.`, width).join('\n')}\n`
  const colours = coloursOf(colour)
  const effects = effectRows(rollbackEffects(plan, state, steps)).map(([name, text]) => [
    name,
    colours.yellow(visible(text)),
  ])
  const undone = steps.flatMap(({ stepId, intents }) =>
    undoLines(
      plan.steps.find((step) => step.stepId === stepId) ?? { stepId },
      intents.map(({ target }) => target),
      width,
    ),
  )
  return `${[
    ...wrap(title, width).map(colours.bold),
    ...indentedTable(effects, width),
    '',
    colours.bold('It undoes these steps, in this order:'),
    ...undone,
    ...(findings.length === 0 ? [] : ['', ...findingsText(findings, { colour, width, verbose: false })]),
  ].join('\n')}\n`
}

export const undoLines = (
  { stepId, undo }: Pick<PlannedStep, 'stepId' | 'undo'>,
  on: string[],
  width: number,
): string[] =>
  paragraph(visible(`${stepId} on ${[...new Set(on)].join(' ')}: ${undo ? undoText(undo) : ''}`), width, '  ', '    ')

/** The harms that a "yes" covers. */
export const harmsText = (harms: readonly Finding[], { colour, width }: TextOptions): string =>
  harms
    .flatMap(({ detail }) => paragraph(visible(`${detail}.`), width, 'Harm: ', '  '))
    .map((line) => `${coloursOf(colour).yellow(line)}\n`)
    .join('')

const afterwards = 'until you resume the run or roll back further'

function effectRows({ outages, lasting, open }: RollbackEffects): [string, string][] {
  const interrupted = [...outages.map(outageText), ...lasting.map((what) => `${what}, ${afterwards}`)]
  const rows = interrupted.map((text): [string, string] => ['interrupted', text])
  if (open === null) return rows
  const { what, from, to, lastsMs } = open
  const end = to === null ? `on, ${afterwards}` : `to ${to}, about ${roughly(lastsMs)}`
  return [...rows, ['unprotected', `${what}, from ${from ?? 'now'} ${end}`]]
}

export const nothingToUndoText = ({ reason, further }: NothingToUndo, width: number): string[] => [
  ...paragraph(visible(`Nothing to undo: ${reason}.`), width),
  ...furtherText(further).map(visible),
]
