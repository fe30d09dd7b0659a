import { duration } from '../../base/duration.ts'
import { visible, visibleLines } from '../../base/visible.ts'
import { firstFew } from '../../model/steps/finding.ts'
import { table, wrap } from '../../report/table.ts'
import { findingText, hasPassed, type Rehearsal } from './rehearsal.ts'

const withK3s = (version: string | null) => (version === null ? 'without a real K3s' : `with K3s ${visible(version)}`)

/** What `migrate rehearse` prints at its end: the result first, then what was measured, then what is not tested. */
export function rehearsalText(rehearsal: Rehearsal, width: number): string[] {
  const { stages, interruptions, policies, findings, notProved, k3s, kernels } = rehearsal
  const failed = stages.find(({ problem }) => problem !== null)
  const section = (heading: string, lines: readonly string[]) =>
    lines.length === 0 ? [] : ['', heading, ...lines.map((line) => `  ${line}`)]
  const rows = interruptions.map(({ stepId, what, expectedMs, longestMs, pairs }) => [
    visible(stepId),
    ...(expectedMs ? [visible(what), duration(expectedMs)] : ['not announced', '']),
    duration(longestMs),
    String(pairs),
  ])
  const kernelRows = kernels.map(({ original, originalKernel, node, kernel, machine }) =>
    [original, originalKernel, node, kernel, machine].map(visible),
  )
  return [
    ...wrap(
      failed === undefined
        ? `The rehearsal moved the copy, killed and resumed the run, cut the power, and rolled back. That took ${duration(rehearsal.tookMs)}, ${withK3s(k3s)}.`
        : `The rehearsal failed: ${visible(failed.name)}.`,
      width,
    ),
    ...section(
      'Stages',
      table(
        stages.map(({ name, tookMs, problem }) => [
          problem === null ? 'done' : 'failed',
          visible(name),
          duration(tookMs),
        ]),
        width - 2,
      ),
    ),
    ...(failed === undefined ? [] : section('Why it failed', wrap(visibleLines(failed.problem ?? ''), width - 2))),
    ...section(
      'Kernels',
      kernels.length === 0 ? [] : table([['node', 'its Linux', 'copy', 'its Linux', 'as'], ...kernelRows], width - 2),
    ),
    ...section(
      'Interrupted on the copy',
      rows.length === 0 ? [] : table([['step', 'what', 'announced', 'longest', 'pairs'], ...rows], width - 2),
    ),
    ...section(
      'Policies that mean something else under Cilium',
      policies.flatMap(({ policy, effect, why, connections }) =>
        wrap(visible(`${policy} ${effect} ${firstFew(connections)}: ${why}`), width - 2),
      ),
    ),
    ...section(
      'Different after the move',
      findings.flatMap((one) => wrap(visible(findingText(one)), width - 2)),
    ),
    ...section(
      'Not tested',
      notProved.flatMap((line) => wrap(visible(line), width - 2)),
    ),
  ]
}

/** One line under a plan. */
export function rehearsedLine(rehearsal: Rehearsal | null, changed: readonly string[]): string {
  if (rehearsal === null) return 'Not rehearsed yet. To try it on a copy of this cluster: migrate rehearse'
  const when = rehearsal.startedAt.slice(0, 16).replace('T', ' ')
  const end = hasPassed(rehearsal) ? 'passed' : 'failed'
  const since = changed.length === 0 ? '' : `. Changed since: ${changed.join(', ')}`
  return `Rehearsed on a copy at ${when} UTC: ${end}${rehearsal.k3s === null ? `, ${withK3s(null)}` : ''}${since}`
}
