import stringWidth from 'string-width'
import { visible } from '../base/visible.ts'
import { isBlocking, type Plan } from '../engine/model.ts'
import { consequencesOf, roughly, summarise } from './plan-summary.ts'
import { coloursOf, type TextOptions, table } from './table.ts'

/** What matters when choosing between plans, for `--json`. `oneWay`: the steps that cannot be rolled back. */
export function outlineOf(plan: Plan) {
  const { steps, changes, outages, open, pointsOfNoReturn, oneWay, estimatedMs } = summarise(plan)
  const risks = { outages, open, pointsOfNoReturn, oneWay: oneWay.map(({ stepId }) => stepId) }
  const blockers = plan.findings.filter(isBlocking).length
  return { runbook: plan.runbook, params: plan.params, steps, changes, ...risks, estimatedMs, blockers }
}

/** Named, because `preflight` shows only those of the inventory's own move. */
function blockersOf(plan: Plan): string[] {
  const [first, ...others] = plan.findings.filter(isBlocking)
  if (first === undefined) return []
  return [first.detail, ...(others.length === 0 ? [] : [`and ${others.length} more: migrate preflight`])]
}

/** A plan's cells, each with its name. Each item of a cell has its own line. */
function columnOf(plan: Plan, podCidr: string | undefined): [name: string, items: string[]][] {
  const summary = summarise(plan)
  const { interrupted, unprotected, rollback } = consequencesOf(summary)
  const options = Object.entries({ runbook: plan.runbook, ...Object(plan.params) })
  return [
    ['', [options.map(([, value]) => value).join(' ')]],
    ['steps', [`${summary.steps}, with ${summary.changes} changes`]],
    ['interrupted', interrupted],
    ['unprotected', unprotected],
    ['rollback', rollback],
    ['takes', [`about ${roughly(summary.estimatedMs)}, plus the time for your answers`]],
    ['blocked by', blockersOf(plan)],
    ['options', [options.map(([key, value]) => `--${key} ${value}`).join(' ')]],
    ['inventory', [`cilium.podCidr: ${podCidr}`]],
  ]
}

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
  const columns = plans.map((plan, at) => columnOf(plan, podCidrs[at]))
  const tableOf = (some: typeof columns) => {
    const rows = (some[0] ?? []).map(([name], at) => {
      const cells = some.map((column) => column[at]?.[1].map(visible).join('\n') || 'nothing')
      return at === 0 ? ['', ...cells.map(bold)] : [bold(name), ...cells]
    })
    return table(rows, width).join('\n')
  }
  const beside = tableOf(columns)
  const fits = beside.split('\n').every((line) => stringWidth(line) <= width)
  return `${fits ? beside : columns.map((column) => tableOf([column])).join('\n\n')}\n`
}
