/** The connections that fail, in words: for diagnose, baseline, verify and the report. */
import { visible } from '../base/visible.ts'
import type { WorkloadChange } from '../evidence/baseline/observed/compare.ts'
import {
  type Connection,
  type FailureKind,
  failedOf,
  failureKinds,
  type Trace,
  type Trouble,
} from '../evidence/baseline/observed/schema.ts'
import type { Diagnoses } from '../evidence/diagnosis/diagnose.ts'
import { firstFew } from '../model/steps/finding.ts'
import { counted, paragraph, type TextOptions } from './table.ts'

type Failure = Diagnoses['failures'][number]

const mostListed = 12
/** Of those that only the probes have tried. One broken tunnel breaks dozens. */
const mostProbedOfCause = 4

const kindWords: Record<FailureKind, string> = {
  refused: 'refused',
  'refused-at-first': 'refused at first',
  reset: 'reset by the server',
  unreachable: 'without a route',
  silent: 'unanswered',
  late: 'sent more than once',
  unheard: 'sent again, because the client did not take the answer',
  'dns-error': 'answered with an error',
  stalled: 'stuck after the handshake',
  'too-large': 'lost with large packets',
}

const number = (value: number) => value.toLocaleString('en')

/** `3 of 10 Jobs refused` */
function shareText(one: Connection): string {
  if (one.failed['too-large'] === failedOf(one)) return 'large probes lost'
  const kinds = failureKinds.filter((kind) => one.failed[kind] !== undefined).map((kind) => kindWords[kind])
  const { tried, failed } = one.jobs ?? { tried: one.tried, failed: failedOf(one) }
  const own = one.jobs ? 'Jobs' : one.protocol === 'tcp' ? 'connections' : 'requests'
  const unit = { client: own, probes: 'probes', 'probes-of-new-pods': 'probes from new pods' }[one.by]
  return `${number(failed)} of ${number(tried)} ${unit} ${kinds.join(' or ') || 'failed'}`
}

function traceText({ place, node, toNode, refuser }: Trace): string {
  if (refuser === 'kube-router') return `kube-router on ${node} refused the packets.`
  if (refuser !== null) return `${node} dropped the packets (${refuser}).`
  return {
    client: "The packets do not leave the client's pod.",
    node: `${node} does not pass the packets on.`,
    between: `The packets are lost between ${node} and ${toNode}.`,
    server: 'The packets reach the server.',
    outside: `The packets leave the cluster from ${node}.`,
  }[place]
}

const policyWords: Record<Connection['policies'], string> = {
  allow: 'The policies allow it.',
  forbid: 'A policy forbids it.',
  'mean-to-allow': 'A policy is meant to allow it.',
  unknown: 'No policy is known to forbid it.',
}

/** How often it failed, what the policies say, and where the packets went. */
export const failureText = (one: Connection): string =>
  [
    `${shareText(one)}${one.service === null || one.server.startsWith('service ') ? '' : `, through the Service ${one.service}`}.`,
    policyWords[one.policies],
    ...(one.maskedAs === null ? [] : [`The server's node sees the client as ${one.maskedAs}.`]),
    ...(one.trace === null ? [] : [traceText(one.trace)]),
  ].join(' ')

export const moveText = (move: Diagnoses['diagnoses'][number]['move']): string =>
  move === null
    ? ''
    : {
        'ends-it': 'The move to Cilium ends this.',
        'keeps-it': 'The move to Cilium does not end this.',
        unknown: 'The move to Cilium may not end this.',
      }[move]

/** The first sentence. It says that nothing is wrong only if nothing at all has failed that is allowed. */
export function verdictText({ failures, passing, troubles, diagnoses, tried }: Diagnoses): string {
  const count = new Set(failures.map(({ name }) => name)).size
  if (count > 0) return `${counted(count, 'connection')} that should work ${count === 1 ? 'fails' : 'fail'}.`
  const seen = `${number(tried.byClients)} connections of your workloads and ${number(tried.byProbes)} probes`
  if (tried.byClients + tried.byProbes === 0) return 'No connection was seen, so nothing is known about the traffic.'
  if (diagnoses.length > 0)
    return `Of ${seen}, none keeps failing. But ${counted(diagnoses.length, 'problem')} can make them fail.`
  return passing.length + troubles.length > 0
    ? `Of ${seen}, none keeps failing.`
    : `Nothing is wrong with the ${seen} that the policies allow.`
}

/** The workloads' own connections first. A probe is left out if its client has failed in the same way. */
export function failureLines(
  failures: readonly Failure[],
  width: number,
  causeText?: (one: Failure) => string,
): string[] {
  const distinct = [...Map.groupBy(failures, ({ name }) => name).values()].flatMap((alike) => alike[0] ?? [])
  const probed = Map.groupBy(
    distinct.filter(({ by }) => by !== 'client'),
    ({ causes }) => causes.join(),
  )
  const shown = [
    ...distinct.filter(({ by }) => by === 'client').slice(0, mostListed),
    ...[...probed.values()].flatMap((alike) => alike.slice(0, mostProbedOfCause)),
  ]
  const rest = distinct.filter((one) => !shown.includes(one)).map(({ name }) => name)
  return [
    ...shown.flatMap((one) => [
      ...paragraph(visible(one.name), width),
      ...[failureText(one), ...(causeText ? [causeText(one)] : [])].flatMap((text) =>
        paragraph(visible(text), width, '  '),
      ),
    ]),
    ...(rest.length === 0 ? [] : paragraph(visible(`Also: ${firstFew(rest, 6)} (--json lists all)`), width, '', '  ')),
  ]
}

function troubleText({ workload, isJob, failed, restarts, unready }: Trouble): string {
  const what = [
    ...(failed > 0 ? [`${counted(failed, 'pod')}${isJob ? ' of Jobs' : ''} failed`] : []),
    ...(restarts > 0 ? [counted(restarts, 'restart')] : []),
    ...(unready > 0 && restarts === 0 ? [`${counted(unready, 'pod')} stopped being ready`] : []),
  ]
  return `${workload} (${what.join(', ')})`
}

/** The failing connections with their causes, and then one line for each kind of failure that is no problem of the network. */
export function failuresText(found: Diagnoses, { width }: TextOptions): string[] {
  const { failures, forbidden, passing, troubles, diagnoses } = found
  const causeText = ({ causes }: Failure) =>
    diagnoses
      .flatMap(({ rule, move }, at) => (causes.includes(rule) ? `Cause ${at + 1}: ${rule}. ${moveText(move)}` : []))
      .join(' ')
      .trim() || 'The cause is not known.'
  const line = (title: string, items: readonly string[]) =>
    items.length === 0 ? [] : paragraph(visible(`${title}: ${firstFew(items, 5)}`), width, '', '  ')
  const withCount = (all: Diagnoses['passing'], of: (one: Connection) => number) =>
    all.filter((one) => of(one) > 0).map((one) => `${one.name} (${number(of(one))})`)
  const notes = [
    ...line('Failed or restarted meanwhile', troubles.map(troubleText)),
    ...line('Stopped, as the policies say', withCount(forbidden, failedOf)),
    ...line('Lost single packets', withCount(passing, failedOf)),
    ...line(
      'Failed only while a pod started or ended',
      withCount(passing, ({ inRollout }) => inRollout),
    ),
  ]
  return [failureLines(failures, width, causeText), notes].flatMap((part) => (part.length === 0 ? [] : ['', ...part]))
}

export const changeWords: Record<WorkloadChange['change'], string> = {
  gone: 'gone',
  remains: 'still fails',
  new: 'new',
  'not-tried': 'not known',
}

/** `10 of 10 Jobs refused before, 0 of 10 now` */
export function changeText({ before, now }: WorkloadChange): string {
  const was = before === null ? 'not seen before' : `${shareText(before)} before`
  if (now === null) return `${was}, and not tried now. Watch for longer: --duration`
  const isAlike = failedOf(now) === 0 && before !== null && (before.jobs === null) === (now.jobs === null)
  return `${was}, ${isAlike ? `0 of ${number(now.jobs?.tried ?? now.tried)}` : shareText(now)} now`
}

export function changeLines(all: readonly WorkloadChange[], width: number): string[] {
  // verify counts these among the pairs that are fixed.
  const changes = all.filter(({ change, before }) => change !== 'gone' || before?.by !== 'probes')
  if (changes.length === 0) return []
  const rest = changes.length - mostListed
  return [
    'Failing connections, before and now',
    ...changes
      .slice(0, mostListed)
      .flatMap((one) =>
        paragraph(visible(`${one.name}: ${changeText(one)}`), width, `  ${changeWords[one.change].padEnd(13)}`),
      ),
    ...(rest > 0 ? [`  and ${rest} more (--json lists all)`] : []),
  ]
}
