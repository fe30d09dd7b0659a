import stringWidth from 'string-width'
import { duration } from '../base/duration.ts'
import { visible } from '../base/visible.ts'
import { isBlocking, type Plan } from '../engine/model.ts'
import { estimateText, type PlanSummary, summarise } from './plan-summary.ts'
import { type Cell, coloursOf, type TextOptions, table } from './table.ts'

/** What matters when choosing between plans. */
interface PlanOutline
  extends Pick<Plan, 'runbook' | 'params'>,
    Pick<PlanSummary, 'steps' | 'changes' | 'outages' | 'open' | 'pointsOfNoReturn' | 'estimatedMs'> {
  /** Steps that cannot be rolled back. */
  oneWay: string[]
  /** Number of findings that block the run. */
  blockers: number
}

export function outlineOf(plan: Plan): PlanOutline {
  const { steps, changes, outages, open, pointsOfNoReturn, oneWay, estimatedMs } = summarise(plan)
  return {
    runbook: plan.runbook,
    params: plan.params,
    steps,
    changes,
    outages,
    open,
    pointsOfNoReturn,
    oneWay: oneWay.map(({ stepId }) => stepId),
    estimatedMs,
    blockers: plan.findings.filter(isBlocking).length,
  }
}

function rollback({ oneWay, pointsOfNoReturn }: PlanOutline): string[] {
  if (oneWay.length > 0) return [`impossible from ${oneWay.join(', ')} on`]
  return ['possible from every step', ...pointsOfNoReturn.map(({ from, why }) => `from ${from} on: ${why}`)]
}

/** Named, because `preflight` shows only those of the inventory's own move. */
function blockersOf(plan: Plan | undefined): string[] {
  const [first, ...others] = plan?.findings.filter(isBlocking) ?? []
  if (first === undefined) return []
  return [first.detail, ...(others.length === 0 ? [] : [`and ${others.length} more: migrate preflight`])]
}

const flags = ({ runbook, params }: PlanOutline): string =>
  [`--runbook ${runbook}`, ...Object.entries(params ?? {}).map(([key, value]) => `--${key} ${value}`)].join(' ')

/**
 * Several plans for one cluster, side by side, or one below the other where they do not fit.
 * @param podCidrs for each plan, the `cilium.podCidr` that it needs
 */
export function comparisonText(
  plans: readonly Plan[],
  podCidrs: readonly string[],
  { colour, width }: TextOptions,
): string {
  const { bold } = coloursOf(colour)
  const outlines = plans.map(outlineOf)
  /** Each item of a cell has its own line. */
  const rows: [name: string, items: (outline: PlanOutline) => string[], ifNone?: string][] = [
    ['', ({ runbook, params }) => [[runbook, ...Object.values(params ?? {})].join(' ')]],
    ['steps', ({ steps, changes }) => [`${steps}, with ${changes} changes`]],
    ['interrupted', ({ outages }) => outages.map(({ what, expectedMs }) => `${what}: ${duration(expectedMs)}`), 'none'],
    [
      'unprotected',
      ({ open }) =>
        open.map(({ from, to, what, lastsMs }) => `${what}, from ${from} to ${to}: about ${duration(lastsMs)}`),
      'nothing',
    ],
    ['rollback', rollback],
    ['takes', ({ estimatedMs }) => [estimateText(estimatedMs)]],
    ['blocked by', (outline) => blockersOf(plans[outlines.indexOf(outline)]), 'nothing'],
    ['options', (outline) => [flags(outline)]],
    ['inventory', (outline) => [`cilium.podCidr: ${podCidrs[outlines.indexOf(outline)]}`]],
  ]
  const cells = rows.map(([name, text, ifNone = ''], index) => [
    { text: name, style: bold },
    ...outlines.map(
      (outline): Cell => ({
        text: text(outline).map(visible).join('\n') || ifNone,
        ...(index === 0 ? { style: bold } : {}),
      }),
    ),
  ])
  const beside = table(cells, width)
  if (beside.every((line) => stringWidth(line) <= width)) return `${beside.join('\n')}\n`
  const below = outlines.map((_, index) =>
    table(
      cells.map((row) => row.filter((_cell, column) => column === 0 || column === index + 1)),
      width,
    ).join('\n'),
  )
  return `${below.join('\n\n')}\n`
}
