import { visible } from '../base/visible.ts'
import { CLUSTER, commandsByNode, type Finding, isBlocking, wholeFix } from '../engine/model.ts'
import { rules } from '../library/rule-steps.ts'
import { firstFew, otherId } from '../model/steps/finding.ts'
import { coloursOf, counted, firstSentence, paragraph, spaced, type TextOptions, wrap } from './table.ts'

interface FindingsOptions extends TextOptions {
  /** Lists the notes and the checks that passed, and gives every finding its check. Otherwise they are counted. */
  verbose: boolean
  /** No run follows, so nothing is said about blocking one. */
  afterRun?: true
}

/** A finding names this many nodes or other examples, and counts the others. */
export const mostNamed = 3

interface Group {
  finding: Finding
  targets: string[]
  /** Nodes whose finding differs from it only in the node's name, or in figures. */
  similar?: string[]
}

const textOf = ({ title, detail, fix }: Finding): string => JSON.stringify([title, detail, fix])

/** A figure, a version or an address. */
const figure = /(?<![\w./:-])\d(?:[\w.:-]*\w)?/g

/** Without its node's name and its figures. A harm is like no other, because its names must be copied. */
function shapeOf({ finding, targets }: Group, at: number): string {
  const { level, target, detail, accept } = finding
  if (accept !== undefined || targets.length === 0) return String(at)
  const text = level + textOf({ ...finding, detail: detail.replace(figure, '#') })
  return targets.length > 1 ? text : text.replace(/\w(?:[\w.-]*\w)?/g, (word) => (word === target ? '#' : word))
}

/** The same finding on several nodes, once with all its nodes. */
const equal = (findings: readonly Finding[]): Group[] =>
  [...Map.groupBy(findings, textOf).values()].flatMap((same) =>
    same.slice(0, 1).map((finding) => ({ finding, targets: same.flatMap(({ target }) => target ?? []) })),
  )

/** The same, but one node's finding also stands for the similar ones of other nodes. */
export const alike = (findings: readonly Finding[]): Group[] =>
  [...Map.groupBy(equal(findings), shapeOf).values()].flatMap((groups) => {
    const [first, ...others] = groups
    const all = groups.flatMap(({ targets }) => targets)
    if (first === undefined || new Set(all).size < all.length) return groups
    return { ...first, similar: others.flatMap(({ targets }) => targets) }
  })

/** `s1: the disk takes 12 ms (similar on s2, s3)` */
export function groupText({ finding, targets, similar = [] }: Group, wrong = finding.detail, most = mostNamed): string {
  const where = targets.length === 0 || targets.includes(CLUSTER) ? '' : `${firstFew(targets, most)}: `
  return `${where}${wrong}${similar.length === 0 ? '' : ` (similar on ${firstFew(similar, most)})`}`
}

/** Where the manual explains the rules that made these findings. */
export function entriesOf(findings: readonly Finding[]): string[] {
  const ruleOf = ({ id }: Finding) =>
    rules.find(({ checks }) => checks[0].id === id) ?? rules.find(({ checks }) => checks.some((one) => one.id === id))
  return [...new Set(findings.flatMap((one) => ruleOf(one) ?? []))].map(({ checks }) => `${rulesPage}#${checks[0].id}`)
}

const rulesPage = 'docs/reference/rules.md'

const isAccepted = ({ kind, accept }: Finding): boolean => kind === 'note' && accept !== undefined

/** One finding may stand for several harms. */
export const acceptedNames = (findings: readonly Finding[]): string[] => [
  ...new Set(findings.filter(isAccepted).flatMap(({ accept = [] }) => accept)),
]

/** Everything that we never tried, as one finding. */
function untried(findings: readonly Finding[]): Group[] {
  const all = findings.filter(({ kind }) => kind === 'untried')
  const [first] = all
  if (first === undefined) return []
  const detail = [...new Set(all.map(({ detail }) => firstSentence(detail)))].join('; ')
  return [{ finding: { ...first, detail }, targets: [] }]
}

/** These name this cluster's own connections and policies, so they stand before the risks of a release. */
export const changesTraffic = ({ id, level, kind }: Finding): boolean =>
  level === 'warns' &&
  kind === undefined &&
  ['policies-same', 'policies-node-ports', 'foretold-paths'].includes(id ?? '')

const plainWarnings = (findings: readonly Finding[]): Finding[] =>
  findings
    .filter(({ level, kind }) => level === 'warns' && kind === undefined)
    .toSorted((a, b) => Number(changesTraffic(b)) - Number(changesTraffic(a)))

/** What this person must decide or do. */
export const warningsOf = (findings: readonly Finding[]): Group[] => [
  ...alike(plainWarnings(findings)),
  ...untried(findings),
]

/** It begins with what is wrong. A title says what should be true, so it stands below, and only where it adds something. */
function findingLines(group: Group, style: (text: string) => string, options: FindingsOptions) {
  const { finding, targets } = group
  const { id, level, title, detail, fix } = finding
  const { width, verbose, afterRun } = options
  const isUnknown = level === 'unknown'
  const remark = isUnknown && !afterRun && isBlocking(finding) ? ' (blocks a run)' : ''
  const wrong = isUnknown ? `not known whether ${title}: ${detail.replace(/^not checked: /, '')}${remark}` : detail
  const hasTitle = !isUnknown && (level === 'blocks' || verbose || afterRun || id === otherId)
  return [
    ...paragraph(visible(groupText(group, wrong, verbose ? targets.length : mostNamed)), width, '  - ').map(style),
    ...(hasTitle ? paragraph(visible(title), width, '    Expected: ') : []),
    ...(fix === undefined ? [] : paragraph(visible(fix), width, '    To do: ')),
    ...(verbose || !isAccepted(finding) ? entriesOf([finding]).map((entry) => `    Rule: ${entry}`) : []),
  ]
}

/** Nodes with the same commands stand together. No command is wrapped, so that it can be pasted. */
function commandLines(findings: readonly Finding[], { colour, width }: FindingsOptions): string[] {
  const ofNodes = commandsByNode(findings.flatMap(({ commands = [] }) => commands))
  if (ofNodes.length === 0) return []
  return [
    coloursOf(colour).bold('Firewall commands for these findings'),
    ...paragraph(
      'Run them as root. Save those of iptables and nft with your other rules, so that they survive a reboot.',
      width,
      '  ',
    ),
    ...[...Map.groupBy(ofNodes, ([, own]) => own.join('\n')).values()].flatMap((same) => [
      ...paragraph(visible(`On ${same.map(([node]) => node).join(', ')}:`), width, '  '),
      ...(same[0]?.[1] ?? []).map((command) => `    ${visible(command)}`),
    ]),
  ]
}

/** What blocks comes first, what passed comes last. Groups are separated by an empty line. */
export function findingsText(findings: readonly Finding[], options: FindingsOptions): string[] {
  const { colour, width, verbose, afterRun } = options
  const { bold, dim, green, magenta, red, reset, yellow } = coloursOf(colour)
  const those = (isWanted: (finding: Finding) => boolean) => (verbose ? equal : alike)(findings.filter(isWanted))
  const notes = those(({ kind, accept }) => kind === 'note' && accept === undefined)
  const warnings = verbose
    ? [...equal(plainWarnings(findings)), ...those(({ kind }) => kind === 'untried')]
    : warningsOf(findings)
  const sections = [
    [afterRun ? 'FAILED' : 'FAILED, and blocks a run', those(({ level }) => level === 'blocks'), red],
    ['Could not be checked', those(({ level }) => level === 'unknown'), magenta],
    ['Warnings', warnings, yellow],
    ['Accepted in the inventory', those(isAccepted), reset, acceptedNames(findings).length],
    ['Notes', verbose ? notes : [], reset],
  ] as const
  const groups = sections.flatMap(([heading, found, style, count = found.length]) =>
    found.length === 0
      ? []
      : [[bold(style(`${heading} (${count})`)), ...found.flatMap((one) => findingLines(one, style, options))]],
  )
  groups.push(commandLines(findings, options))
  const passed = passedChecks(findings)
  const counts = [
    ...(passed.length > 0 ? [`${counted(passed.length, 'check')} passed`] : []),
    ...(notes.length > 0 && !verbose ? [counted(notes.length, 'note')] : []),
  ].join(', ')
  const listed = passed.flatMap((title) => paragraph(title, width, '  ', '    ')).map(dim)
  if (counts !== '')
    groups.push(verbose ? [green(counts), ...listed] : [green(counts) + dim(' (--verbose lists them)')])
  return spaced(groups)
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
  const { bold } = coloursOf(options.colour)
  return [...findingsText(findings, options), '', ...wrap(verdict(findings), options.width).map((line) => bold(line))]
}

/** Whether a run can begin. */
export function verdict(findings: readonly Finding[]): string {
  const blocking = alike(findings.filter(isBlocking)).length
  const warnings = warningsOf(findings).length
  if (blocking > 0) return `Blocked: ${counted(blocking, 'finding')} must be fixed before a run.`
  if (warnings === 0) return 'Nothing blocks a run.'
  return `Nothing blocks a run. Read the ${warnings === 1 ? 'warning' : `${warnings} warnings`} first.`
}

const levels = ['blocks', 'unknown', 'warns', 'fine'] as const

export const findingColumns = ['Expected', 'Level', 'On', 'Found', 'To do']

/** For a page: what blocks comes first. `counts`: as in `1 blocks, 2 warns, 9 fine`. */
export function findingTable(findings: readonly Finding[]): { counts: string; rows: string[][] } {
  const groups = equal(findings.map((one) => ({ ...one, fix: wholeFix(one) ?? '' })))
  const byLevel = levels.map((level) => groups.filter(({ finding }) => finding.level === level))
  return {
    counts: byLevel.flatMap(({ length }, at) => (length === 0 ? [] : `${length} ${levels[at]}`)).join(', '),
    rows: byLevel
      .flat()
      .map(({ finding: one, targets }) => [one.title, one.level, targets.join(' '), one.detail, one.fix ?? '']),
  }
}
