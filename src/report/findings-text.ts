import { createColors } from 'picocolors'
import { visible } from '../base/visible.ts'
import { CLUSTER, type Finding, isBlocking, type Level } from '../engine/model.ts'
import { paragraph, type TextOptions, wrap } from './table.ts'

interface FindingsOptions extends TextOptions {
  /** Lists the checks that passed. Otherwise they are counted. */
  verbose: boolean
  /** No run follows, so nothing is said about blocking one. */
  afterRun?: true
}

/** In the order in which an operator must look at them. */
const headings: readonly (readonly [Exclude<Level, 'fine'>, before: string, after: string])[] = [
  ['blocks', 'FAILED, and blocks a run', 'FAILED'],
  ['unknown', 'Could not be checked', 'Could not be checked'],
  ['warns', 'Warnings', 'Warnings'],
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
export function findingsText(findings: readonly Finding[], options: FindingsOptions): string[] {
  const { colour, width, verbose, afterRun } = options
  const colours = createColors(colour)
  const styles: Record<Level, (text: string) => string> = {
    blocks: colours.red,
    unknown: colours.magenta,
    warns: colours.yellow,
    fine: colours.green,
  }
  const groups = headings.flatMap(([level, before, after]) => {
    const found = alike(findings.filter((finding) => finding.level === level))
    if (found.length === 0) return []
    // A title says what should be true. Without its label, it reads as good news.
    const lines = found.flatMap(({ finding, targets }) => {
      const remark =
        level === 'unknown' && !afterRun ? ` (${isBlocking(finding) ? 'blocks' : 'does not block'} a run)` : ''
      return [
        ...paragraph(visible(targets.join(', ') || CLUSTER), width, '  ').map(colours.cyan),
        ...paragraph(visible(finding.title), width, '    Expected: '),
        ...paragraph(visible(finding.detail) + remark, width, '    Found:    ').map(styles[level]),
        ...(finding.fix === undefined ? [] : paragraph(visible(finding.fix), width, '    To do:    ')),
      ]
    })
    return [[colours.bold(styles[level](`${afterRun ? after : before} (${found.length})`)), ...lines]]
  })
  const passed = passedChecks(findings)
  if (passed.length > 0) {
    const head = styles.fine(`${passed.length} ${passed.length === 1 ? 'check' : 'checks'} passed`)
    groups.push(
      verbose
        ? [head, ...passed.flatMap((title) => paragraph(title, width, '  ', '    ')).map(colours.dim)]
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
