import { createColors } from 'picocolors'
import { visible } from '../base/visible.ts'
import { CLUSTER, type Finding, isBlocking, type Level } from '../engine/model.ts'
import { type Cell, table, wrap } from './table.ts'

interface FindingsOptions {
  colour: boolean
  /** Characters in a line. */
  width: number
  /** Lists the checks that passed. Otherwise they are counted. */
  verbose: boolean
}

/** In the order in which an operator must look at them. */
const headings: readonly (readonly [Exclude<Level, 'fine'>, string])[] = [
  ['blocks', 'Failed, and blocks a run'],
  ['unknown', 'Not known'],
  ['warns', 'Failed, but only a warning'],
]

/** Equal findings on several nodes, once with all their nodes. */
export function alike(findings: readonly Finding[]): { finding: Finding; targets: string[] }[] {
  const groups = Map.groupBy(findings, ({ title, detail, fix }) => JSON.stringify([title, detail, fix]))
  return [...groups.values()].flatMap((group) => {
    const [finding] = group
    return finding ? [{ finding, targets: group.flatMap(({ target }) => (target === undefined ? [] : [target])) }] : []
  })
}

/** What blocks comes first, what passed comes last. Groups are separated by an empty line. */
export function findingsText(findings: readonly Finding[], { colour, width, verbose }: FindingsOptions): string[] {
  const colours = createColors(colour)
  const styles: Record<Level, (text: string) => string> = {
    blocks: (text) => colours.bold(colours.red(text)),
    unknown: colours.magenta,
    warns: colours.yellow,
    fine: colours.green,
  }
  const groups = headings.flatMap(([level, heading]) => {
    const found = alike(findings.filter((finding) => finding.level === level))
    if (found.length === 0) return []
    const rows = found.flatMap(({ finding, targets }): (Cell | string)[][] => [
      [
        { text: visible(targets.join(' ') || CLUSTER), style: colours.cyan },
        { text: visible(finding.title), style: colours.bold },
      ],
      ['', visible(finding.detail) + (level === 'unknown' && !isBlocking(finding) ? ' (does not block)' : '')],
      ...(finding.fix === undefined ? [] : [['', visible(`To do: ${finding.fix}`)]]),
    ])
    return [[styles[level](`${heading} (${found.length})`), ...table(rows, width - 2).map((line) => `  ${line}`)]]
  })
  const passed = passedChecks(findings)
  if (passed.length > 0) {
    const head = styles.fine(`${passed.length} ${passed.length === 1 ? 'check' : 'checks'} passed`)
    groups.push(
      verbose
        ? [head, ...wrap(passed.join(' · '), width - 2).map((line) => colours.dim(`  ${line}`))]
        : [`${head}${colours.dim(' (--verbose lists them)')}`],
    )
  }
  return groups.flatMap((lines, index) => (index === 0 ? lines : ['', ...lines]))
}

/** Titles of checks that found nothing on any node. */
function passedChecks(findings: readonly Finding[]): string[] {
  const titles = (isWanted: (finding: Finding) => boolean) =>
    new Set(findings.filter(isWanted).map(({ title }) => title))
  const failed = titles(({ level }) => level !== 'fine')
  return [...titles(({ level }) => level === 'fine')].filter((title) => !failed.has(title)).map(visible)
}

/** What `migrate preflight` prints. Its last line says whether a run can begin. */
export function preflightText(findings: readonly Finding[], options: FindingsOptions): string[] {
  if (findings.length === 0) return ['Nothing to check: the cluster is already as the runbook wants it.']
  const { bold } = createColors(options.colour)
  return [...findingsText(findings, options), '', ...wrap(verdict(findings), options.width).map((line) => bold(line))]
}

/** Whether a run can begin. */
export function verdict(findings: readonly Finding[]): string {
  const blocking = alike(findings.filter(isBlocking)).length
  const warnings = alike(findings.filter(({ level }) => level === 'warns')).length
  if (blocking > 0)
    return `Blocked: ${blocking === 1 ? '1 finding' : `${blocking} findings`} must be fixed before a run.`
  if (warnings === 0) return 'Nothing blocks a run.'
  return `Nothing blocks a run. Read the ${warnings === 1 ? 'warning' : `${warnings} warnings`} first.`
}
