import { shortDigest } from '../plan-summary.ts'
import { dateAndTime } from '../times.ts'
import { changeSection } from './changes.ts'
import { findingSection } from './findings.ts'
import { flowSection } from './flows.ts'
import { frame, withContents } from './frame.ts'
import { html, type Markup, type Part } from './html.ts'
import { matrixSection } from './matrix.ts'
import { outageSection } from './outages.ts'
import { policySection } from './policies.ts'
import { rejectSection } from './rejects.ts'
import type { ReportData } from './report-data.ts'
import { summary } from './summary.ts'
import { timelineSection } from './timeline.ts'

/** A single file without scripts, fonts or pictures from elsewhere. */
export function reportPage(data: ReportData): string {
  const main = withContents([
    ['story', 'Timeline', timelineSection(data)],
    ['outages', 'Interruptions', outageSection(data)],
    ['connectivity', 'Connectivity', matrixSection(data)],
    ['flows', 'Flows', flowSection(data)],
    ['policies', 'Policies', policySection(data)],
    ['rejects', 'Refused packets', rejectSection(data)],
    ['findings', 'Findings', findingSection(data)],
    ['changes', 'Changes', changeSection(data)],
  ])
  return frame(`${data.plan.cluster}: run ${data.runId}`, html`${summary(data)}${main}${provenance(data)}`)
}

/** Where the numbers on the page come from. */
function provenance({ plan, journal, runDir, baseline, verification, toolVersion, madeAt }: ReportData): Markup {
  const rows: [string, Part][] = [
    ['Run', html`<code>${runDir}</code>`],
    [
      'Journal',
      `${journal.length} entries. Each entry has the checksum of the entry before it, and all checksums were checked`,
    ],
    [
      'Plan',
      `${plan.id}, made ${dateAndTime(Date.parse(plan.createdAt))} UTC by migrate ${plan.toolVersion}; changes ${shortDigest(plan.changesDigest)}, facts ${shortDigest(plan.factsDigest)}, inventory ${shortDigest(plan.inventoryDigest)}`,
    ],
    ['Before', baseline === null ? 'what the run recorded. There is no baseline' : html`<code>${baseline.file}</code>`],
    [
      'After',
      verification === null
        ? 'what the run recorded. Nothing was measured later'
        : html`<code>${verification.file}</code>`,
    ],
    ['This report', `made ${dateAndTime(Date.parse(madeAt))} UTC by migrate ${toolVersion}`],
  ]
  return html`<footer><h2>Sources</h2>
<dl>${rows.map(([name, value]) => html`<dt>${name}</dt> <dd>${value}</dd>`)}</dl></footer>`
}
