import { duration } from '../base/duration.ts'
import { visible } from '../base/visible.ts'
import { isBlocking } from '../engine/model.ts'
import { level, type PairCompared, type PairSide } from '../evidence/baseline/compare-pairs.ts'
import type { Change, Compared, PeriodsCompared } from '../evidence/baseline/compare-periods.ts'
import { switchBack } from '../moves/checkpoints.ts'
import { keeperRecovered } from '../moves/in-place/proof.ts'
import { afterTrial, trialFinding } from '../moves/in-place/trial.ts'
import { pairText } from '../traffic/probes/pairs.ts'
import type { EvidenceComparison, EvidenceCounts } from './evidence-counts.ts'
import { changeLines } from './failures-text.ts'
import { alike, changesTraffic, findingsText, warningsOf } from './findings-text.ts'
import { flowsText } from './flows-text.ts'
import type { Verified } from './json-reports.ts'
import { leftText } from './left-text.ts'
import { percentages, perHour, probability } from './numbers.ts'
import { timeText } from './status-text.ts'
import {
  capitalised,
  cappedTable,
  coloursOf,
  counted,
  paragraph,
  section,
  spaced,
  type TextOptions,
  table,
} from './table.ts'

/** `unknown`: a check that could block had no answer. */
export function verdictOf({ findings }: Pick<Verified, 'findings'>): 'worse' | 'unknown' | 'same' {
  if (findings.some(({ level }) => level === 'blocks')) return 'worse'
  return findings.some(isBlocking) ? 'unknown' : 'same'
}

function verdictText(verified: Verified, { colour, width }: TextOptions): string[] {
  const { bold, green, magenta, red } = coloursOf(colour)
  const open =
    warningsOf(verified.findings).length + alike(verified.findings.filter(({ level }) => level === 'unknown')).length
  const read = open === 0 ? '' : ` Read the ${open === 1 ? 'finding' : `${open} findings`} below.`
  const same = verified.findings.some(changesTraffic)
    ? 'Some connections no longer work, as the plan announced. Nothing else that was checked is worse than before.'
    : [verified.compared?.failures, verified.compared?.rejects].some((figure) => figure?.change === 'worse')
      ? 'Nothing that was checked is broken, but more attempts fail than before, as on a line that loses packets.'
      : verified.compared?.workloads.some(({ change }) => change === 'new')
        ? 'No tested path is broken, but connections of your workloads fail that were not seen to fail before.'
        : 'Nothing that was checked is worse than before.'
  const [text, style] = (
    {
      worse: ['WORSE than before.', red],
      unknown: ['Not verified: a check could not be made.', magenta],
      same: [`${same}${read}`, green],
    } as const
  )[verdictOf(verified)]
  return paragraph(text, width).map((line) => bold(style(line)))
}

/** What `migrate verify` prints. If all is well, it fits on a screen. */
export function verifyText(verified: Verified, options: TextOptions & { verbose: boolean }): string[] {
  const { findings, evidence, compared, watched, flows } = verified
  const { width, verbose } = options
  const [isWorse, isTrial] = [verdictOf(verified) === 'worse', findings.some(({ id }) => id === trialFinding.id)]
  const recovered = findings
    .filter(({ id }) => id === keeperRecovered.fine('').id)
    .flatMap(({ target, detail }) =>
      paragraph(visible(`The keeper (migrate's service) on ${target}: ${detail}`), width),
    )
  const parts = [
    [
      ...verdictText(verified, options),
      ...(isWorse && isTrial ? paragraph(switchBack, width) : []),
      ...paragraph(headOf(verified, verbose), width),
    ],
    verbose
      ? verifyTable(evidence, width)
      : compared === null && !isWorse && !findings.some(changesTraffic)
        ? pairsLine(evidence, width)
        : [],
    changeLines(compared?.workloads ?? [], width),
    compared === null ? [] : periodsText(compared, options),
    // Flows that worked earlier in the trial say nothing against a path that is broken now.
    flows && !isWorse ? flowsText(flows, width, { drops: false, ...(verbose && { listed: 8 }) }) : [],
    findingsText(findings, { ...options, afterRun: true }),
    recovered,
    watched !== null && verbose ? [`Saved the measurements in ${visible(watched.file)}`] : [],
    nextText(isWorse, isTrial, width),
  ]
  return [...leftText(verified.left ?? [], options), ...spaced(parts)]
}

/** The findings leave this out, because the last check of a rollback shows them too. */
function nextText(isWorse: boolean, isTrial: boolean, width: number): string[] {
  if (isTrial && isWorse) return paragraph('After a repair, test again: migrate verify', width)
  if (isTrial) return [...paragraph(`This is the trial: ${trialFinding.detail}.`, width), ...afterTrial]
  return isWorse ? paragraph('To see which run you can roll back: migrate status', width) : []
}

function pairsLine({ now, pairs }: EvidenceComparison, width: number): string[] {
  if (now.pairs === null) return []
  const changed = `${pairs.lost} lost, ${pairs.opened} newly open, ${pairs.notComparable} not comparable`
  return paragraph(
    `${now.pairs.worked} of ${now.pairs.tried} probed connections work. Compared with before: ${changed}.`,
    width,
  )
}

function headOf({ against, watched }: Verified, verbose: boolean): string {
  if ('runId' in against)
    return `Compared with what run ${visible(against.runId)} recorded at ${visible(against.recordedAt)}.`
  const seen = watched ? duration(watched.untilMs - watched.fromMs) : ''
  const before = duration(against.untilMs - against.fromMs)
  const source = verbose
    ? `in ${visible(against.baseline)}`
    : `in the baseline of ${timeText(new Date(against.fromMs).toISOString())}`
  return `Watched for ${seen}. Compared with the ${before} ${source}.`
}

/** Before and now, in numbers. Pairs are left out if none was tried. */
export function verifyTable({ before, now, pairs }: EvidenceComparison, width: number): string[] {
  const tried = [
    countRow('probed connections that work', { before, now }, (counts) => counts.pairs?.worked),
    countRow(
      'probed connections that fail',
      { before, now },
      (counts) => counts.pairs && counts.pairs.tried - counts.pairs.worked,
    ),
    ['connections lost', '', String(pairs.lost)],
    ['connections newly open', '', String(pairs.opened)],
    ['connections not comparable', '', String(pairs.notComparable)],
  ]
  return table(
    [['', 'before', 'now'], ...(before.pairs || now.pairs ? tried : []), ...ruleRows({ before, now })],
    width,
  )
}

type Counts = Pick<EvidenceComparison, 'before' | 'now'>

const countRow = (name: string, { before, now }: Counts, of: (counts: EvidenceCounts) => number | null | undefined) => [
  name,
  String(of(before) ?? '-'),
  String(of(now) ?? '-'),
]

export const ruleRows = (counts: Counts): string[][] => [
  countRow('packets refused since the last sync of kube-router', counts, (one) => one.rejected),
  countRow("kube-router's chains and rules", counts, (one) => one.kubeRouter),
  countRow("kube-router's ipsets", counts, (one) => one.ipsets),
  countRow("flannel's chains and rules", counts, (one) => one.flannel),
]

const verdictWords: Record<PairCompared['verdict'], string> = {
  worse: 'worse',
  fixed: 'fixed',
  'changed-kind': 'still blocked, in another way',
  same: 'the same',
  'not-comparable': 'not comparable',
}

/** Two periods side by side: the whole cluster in two lines, then the pairs that differ. */
function periodsText(compared: PeriodsCompared, options: TextOptions & { verbose: boolean }): string[] {
  const { verdicts, pairs, notMeasured } = compared
  const { colour, width, verbose } = options
  const all = Object.entries(verdictWords) as [PairCompared['verdict'], string][]
  const counts = all.flatMap(([verdict, words]) => (verdicts[verdict] > 0 ? `${verdicts[verdict]} ${words}` : []))
  const lacking =
    notMeasured.length > 0 && !verbose
      ? `. Not measured: ${counted(notMeasured.length, 'item')} (--verbose lists them)`
      : ''
  const listed = all
    .filter(([verdict]) => (verbose ? verdict !== 'same' : verdict === 'worse'))
    .flatMap(([verdict, words]) => {
      const rows = pairs.filter((one) => one.verdict === verdict).map(pairRow)
      return section(coloursOf(colour).bold(capitalised(words)), cappedTable(rows, verbose ? 15 : 3, width))
    })
  return [
    ...figures(compared, options),
    ...paragraph(`${pairs.length} probed connections: ${counts.join(', ') || 'none'}${lacking}`, width),
    ...listed,
    ...section(
      'Not measured',
      verbose ? notMeasured.flatMap((one) => paragraph(visible(one), width, '  ', '    ')) : [],
    ),
  ]
}

function figures({ failures, rejects, newPods }: PeriodsCompared, { colour, width }: TextOptions) {
  const { bold, green, red } = coloursOf(colour)
  const styled = (change: Change) =>
    change === 'same' ? change : change === 'worse' ? bold(red(change)) : green(change)
  const row = <T>(title: string, one: Compared<T> | null, shown: (value: T) => string): string[] =>
    one === null
      ? [title, '-', '-', 'not measured both times', '']
      : [title, shown(one.before), shown(one.after), styled(one.change), probability(one.p)]
  const counts = newPods ? [newPods.before, newPods.after].map(({ failed, tried }) => `${failed} of ${tried}`) : []
  return table(
    [
      ['in brackets: 95 % interval', 'before', 'now', '', ''],
      row('attempts that failed or were late', failures, percentages),
      row('packets refused by kube-router, per hour', rejects, perHour),
      ...(newPods ? [['new pods whose first connection failed', ...counts, '', '']] : []),
    ],
    width,
  )
}

const pairRow = (one: PairCompared): string[] => [
  visible(pairText(one)),
  sideText(one.before),
  sideText(one.after),
  one.correctedP === null || one.verdict === 'changed-kind' ? '' : probability(one.correctedP),
  visible(one.note),
]

/** `12 of 120 failed or late in 3 bursts, longest 2 s` */
function sideText(side: PairSide | null): string {
  if (side === null || side.attempts === 0) return '-'
  const { bad, bursts, clusteredP, modes } = side
  const counted = `${bad.hits} of ${bad.tries} failed or late`
  const slow = modes.length > 1 ? `, connects in ${modes.map(({ medianMs }) => duration(medianMs)).join(' or ')}` : ''
  if (bursts === null || bursts.bursts < 2) return `${counted}${slow}`
  const clustered = clusteredP !== null && clusteredP < level ? ', more clustered than by chance' : ''
  return `${counted} in ${bursts.bursts} bursts, longest ${duration(bursts.longestMs)}${clustered}${slow}`
}
