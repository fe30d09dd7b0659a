import { visible } from '../base/visible.ts'
import { CLUSTER, commandsByNode, type Finding, isBlocking } from '../engine/model.ts'
import { firstFew, otherId } from '../model/steps/finding.ts'
import { coloursOf, counted, firstSentence, paragraph, type TextOptions, wrap } from './table.ts'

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
}

const textOf = ({ title, detail, fix }: Finding): string => JSON.stringify([title, detail, fix])

/** With NODE for its node's name. */
function ofAnyNode(finding: Finding): Finding {
  const { target, title, detail, fix, accept } = finding
  // Its names must stay as they are, to be copied.
  if (accept !== undefined) return finding
  const general = (text: string) => text.replace(/\w(?:[\w.-]*\w)?/g, (word) => (word === target ? 'NODE' : word))
  return { ...finding, title: general(title), detail: general(detail), ...(fix && { fix: general(fix) }) }
}

/** A figure, a version or an address. */
const figure = /(?<![\w./:-])\d(?:[\w.:-]*\w)?/g

const generalOf = ({ finding, targets }: Group): Finding => (targets.length === 1 ? ofAnyNode(finding) : finding)

function shapeOf(group: Group): string {
  const finding = generalOf(group)
  return JSON.stringify([finding.level, textOf({ ...finding, detail: finding.detail.replace(figure, '#') })])
}

/** Findings of several nodes that differ only in figures. The figures stand in the order of the nodes: `12 / 15 / 31 ms`. */
function withAllFigures(groups: readonly Group[], most: number): readonly Group[] {
  const [first] = groups
  const targets = groups.flatMap((one) => one.targets)
  const isOnePerNode = groups.every((one) => one.targets.length > 0) && new Set(targets).size === targets.length
  if (first === undefined || groups.length === 1 || !isOnePerNode) return groups
  const ofNodes = groups.flatMap((one) => one.targets.map(() => generalOf(one).detail.match(figure) ?? []))
  let at = 0
  const detail = generalOf(first).detail.replace(figure, (own) => {
    const all = ofNodes.map((figures) => figures[at])
    at += 1
    return all.every((one) => one === own)
      ? own
      : [...all.slice(0, most), ...(all.length > most ? ['…'] : [])].join(' / ')
  })
  return [{ finding: { ...generalOf(first), detail }, targets }]
}

/**
 * The same finding on several nodes, once with all its nodes. Their texts may differ in the node's name, and in figures.
 * @param most of how many nodes the figures are shown
 */
export function alike(findings: readonly Finding[], most = mostNamed): Group[] {
  const equal = Map.groupBy(findings, textOf)
  const isShared = (one: Finding) => equal.get(textOf(one))?.length !== 1
  const groups = Map.groupBy(findings, (one) => textOf(isShared(one) ? one : ofAnyNode(one)))
  const same = [...groups.values()].flatMap((group) => {
    const [first] = group
    if (first === undefined) return []
    const isEqual = group.every((one) => textOf(one) === textOf(first))
    return [{ finding: isEqual ? first : ofAnyNode(first), targets: group.flatMap(({ target }) => target ?? []) }]
  })
  return [...Map.groupBy(same, shapeOf).values()].flatMap((those) => withAllFigures(those, most))
}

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

const plainWarnings = (findings: readonly Finding[], most?: number): Group[] =>
  alike(
    findings
      .filter(({ level, kind }) => level === 'warns' && kind === undefined)
      .toSorted((a, b) => Number(changesTraffic(b)) - Number(changesTraffic(a))),
    most,
  )

/** What this person must decide or do. */
export const warningsOf = (findings: readonly Finding[]): Group[] => [...plainWarnings(findings), ...untried(findings)]

/** It begins with what is wrong. A title says what should be true, so it stands below, and only where it adds something. */
function findingLines({ finding, targets }: Group, style: (text: string) => string, options: FindingsOptions) {
  const { id, level, title, detail, fix } = finding
  const { width, verbose, afterRun } = options
  const named = firstFew(targets, verbose ? targets.length : mostNamed)
  const where = targets.length === 0 || targets.includes(CLUSTER) ? '' : `${named}: `
  const isUnknown = level === 'unknown'
  const remark = isUnknown && !afterRun && isBlocking(finding) ? ' (blocks a run)' : ''
  const wrong = isUnknown ? `not known whether ${title}: ${detail.replace(/^not checked: /, '')}${remark}` : detail
  const hasTitle = !isUnknown && (level === 'blocks' || verbose || afterRun || id === otherId)
  return [
    ...paragraph(visible(where + wrong), width, '  - ').map(style),
    ...(hasTitle ? paragraph(visible(title), width, '    Expected: ') : []),
    ...(fix === undefined ? [] : paragraph(visible(fix), width, '    To do: ')),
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
  const most = verbose ? findings.length : mostNamed
  const those = (isWanted: (finding: Finding) => boolean) => alike(findings.filter(isWanted), most)
  const notes = those(({ kind, accept }) => kind === 'note' && accept === undefined)
  const warnings = verbose
    ? [...plainWarnings(findings, most), ...those(({ kind }) => kind === 'untried')]
    : warningsOf(findings)
  const sections = [
    [afterRun ? 'FAILED' : 'FAILED, and blocks a run', those(({ level }) => level === 'blocks'), red],
    ['Could not be checked', those(({ level }) => level === 'unknown'), magenta],
    ['Warnings', warnings, yellow],
    ['Accepted in the inventory', those(({ kind, accept }) => kind === 'note' && accept !== undefined), reset],
    ['Notes', verbose ? notes : [], reset],
  ] as const
  const groups = sections.flatMap(([heading, found, style]) =>
    found.length === 0
      ? []
      : [[bold(style(`${heading} (${found.length})`)), ...found.flatMap((one) => findingLines(one, style, options))]],
  )
  const commands = commandLines(findings, options)
  if (commands.length > 0) groups.push(commands)
  const passed = passedChecks(findings)
  const counts = [
    ...(passed.length > 0 ? [`${counted(passed.length, 'check')} passed`] : []),
    ...(notes.length > 0 && !verbose ? [counted(notes.length, 'note')] : []),
  ].join(', ')
  const listed = passed.flatMap((title) => paragraph(title, width, '  ', '    ')).map(dim)
  if (counts !== '')
    groups.push(verbose ? [green(counts), ...listed] : [green(counts) + dim(' (--verbose lists them)')])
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
  const { bold } = coloursOf(options.colour)
  return [...findingsText(findings, options), '', ...wrap(verdict(findings), options.width).map((line) => bold(line))]
}

/** Whether a run can begin. */
export function verdict(findings: readonly Finding[]): string {
  const blocking = alike(findings.filter(isBlocking)).length
  const warnings = warningsOf(findings).length
  if (blocking > 0) return `Blocked: ${counted(blocking, 'finding')} must be fixed before a run.`
  if (warnings === 0) return 'Nothing blocks a run.'
  const but = findings.some(changesTraffic) ? ', but the run may change which connections are allowed' : ''
  return `Nothing blocks a run${but}. Read the ${warnings === 1 ? 'warning' : `${warnings} warnings`} first.`
}
