import type { PolicyDifference } from '../../cluster/policies/compare.ts'
import { whyDifferent } from '../../cluster/policies/reasons.ts'
import { folded, html, htmlTable, type Markup } from './html.ts'
import type { ReportData } from './report-data.ts'

/** NetworkPolicies that kube-router and Cilium read differently. Connections that open come first. */
export function policySection({ policies }: ReportData): Markup {
  if (policies === null)
    return html`<p>Not compared: this run does not lead from kube-router to Cilium, or another version of migrate made its plan.</p>`
  const { differences, unchanged, incomplete } = policies
  const of = (effect: PolicyDifference['effect']) => differences.filter((one) => one.effect === effect)
  return html`<p>kube-router before the run, compared with Cilium: ${unchanged} connections did not change.</p>
${differenceTable('Opened: refused by kube-router, allowed by Cilium', of('opens'))}
${differenceTable('Closed: allowed by kube-router, timing out under Cilium', of('closes'))}
${incomplete.length === 0 ? null : html`<p>Not compared completely, because there are too many pods, policies or exceptions: ${incomplete.join(', ')}</p>`}`
}

function differenceTable(caption: string, differences: readonly PolicyDifference[]): Markup {
  if (differences.length === 0) return html`<p>${caption}: none.</p>`
  return htmlTable(
    caption,
    ['Policy', 'Why', 'Connections', 'To do'],
    differences.map(({ policy, reason, connections }) => {
      const { why, fix } = whyDifferent(reason)
      return [policy, why, folded(connections.map((one) => html`<code>${one}</code><br>`)), fix]
    }),
  )
}
