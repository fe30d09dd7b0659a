/** What the comparison of flows says to a person. Pure. */

import { duration } from '../../base/duration.ts'
import type { Finding } from '../../engine/model.ts'
import { howToAccept } from '../facts/accepted.ts'
import type { Facts } from '../facts/facts.ts'
import { exitPath } from '../judge/paths.ts'
import { type Edit, type Result, type Should, type Verdict, verdictOf } from '../judge/verdict.ts'
import type { PlanningContext } from '../steps/declare.ts'
import { about, firstFew } from '../steps/finding.ts'
import { type JudgedFlow, type JudgedFlows, judgeFlows } from './judge.ts'

/** A pod's owner can make thousands. */
const mostFindings = 20

const check = about('flows-hold', 'flows that worked on flannel work on Cilium')

/** The states as the judge's paths: what each should do, what it does, and why that may prove nothing. */
const asPath: Record<JudgedFlow['state'], [Should, Result, Edit | null]> = {
  works: ['answer', 'answers', null],
  'not-seen': ['answer', 'untried', null],
  dropped: ['answer', 'silent', null],
  'just-dropped': ['answer', 'silent', { reason: 'unsettled' }],
  'partly-dropped': ['answer', 'silent', { reason: 'unsettled' }],
  unanswered: ['answer', 'silent', { reason: 'server-down' }],
  'new-drop': ['unknown', 'silent', null],
}

function verdictOfFlow({ state, accepted, intended }: JudgedFlow): Verdict {
  const [should, result, doubt] = asPath[state]
  return verdictOf(should, result, accepted || intended !== undefined ? { reason: 'owner' } : doubt)
}

const isMeant = (flow: JudgedFlow): boolean => verdictOfFlow(flow) === 'as-planned'

export const isBroken = (flow: JudgedFlow): boolean => verdictOfFlow(flow) === 'broken'

/** `41 of 57 recorded flows were seen working on Cilium in 2 h; 14 not seen yet, 2 dropped` */
export function flowCounts({ flows, fromMs, untilMs, changedMs = fromMs }: JudgedFlows): string {
  const known = flows.filter(({ state }) => state !== 'new-drop')
  if (known.length === 0) return 'No traffic of your applications was recorded on flannel, so none can be compared'
  const count = (state: JudgedFlow['state']) => known.filter((flow) => flow.state === state).length
  const [works, unseen, unanswered] = [count('works'), count('not-seen'), count('unanswered')]
  const time =
    changedMs > fromMs
      ? `the ${duration(Math.max(1000, untilMs - changedMs))} since the run's last change`
      : duration(untilMs - fromMs)
  const lost = `${known.length - works - unseen - unanswered} dropped${unanswered > 0 ? `, ${unanswered} unanswered` : ''}`
  return `${works} of ${known.length} recorded flows were seen working on Cilium in ${time}; ${unseen} not seen yet, ${lost}`
}

export const isFailing = ({ state }: JudgedFlow): boolean => state !== 'works' && state !== 'not-seen'

export function dropText({ name, state, reason, droppedMs, unwell }: JudgedFlow, nowMs: number): string {
  const dropped = state === 'partly-dropped' ? 'is dropped for some of its clients' : 'is dropped'
  const how = state === 'unanswered' ? 'gets no answer' : dropped
  const when = droppedMs === null ? '' : `, last ${duration(Math.max(1000, nowMs - droppedMs))} ago`
  return `${name} ${how}: ${reason}${when}${unwell.length === 0 ? '' : `. ${firstFew(unwell)}`}`
}

/**
 * @param waits whether the caller asks again, so that a drop of the last seconds can hold it up
 * @param exits that the caller reports too. A flow whose probe has failed is named there
 */
export function flowFindings(
  judged: JudgedFlows,
  { waits, exits = [] }: { waits: boolean } & Pick<Facts, 'exits'>,
): Finding[] {
  const { untilMs, leftOut, crowded = [] } = judged
  const named = new Set(exits.flatMap((one) => (exitPath(one).result === 'silent' ? one.flow : [])))
  const flows = judged.flows.filter(({ name }) => !named.has(name))
  const open = (state: JudgedFlow['state']) => flows.filter((flow) => flow.state === state && !isMeant(flow))
  const repair = ({ name, remedy }: JudgedFlow) =>
    `${remedy ?? 'see docs/flows.md#in-the-trial'}. This finding clears when the flow gets an answer again. To accept the loss of the flow, ${howToAccept([name])}`
  const dropped = [
    ...flows.filter(isBroken).map((flow) => check.blocks(dropText(flow, untilMs), repair(flow))),
    ...open('just-dropped').map(({ name, reason }) =>
      (waits ? check.unknown : check.unsure)(`${name} was dropped just now: ${reason}`, 'wait half a minute'),
    ),
    ...[...open('partly-dropped'), ...open('unanswered')].map((flow) =>
      check.warns(dropText(flow, untilMs), repair(flow)),
    ),
    ...flows
      .filter((flow) => isMeant(flow) && isFailing(flow) && flow.state !== 'new-drop')
      .map((flow) => check.warns(`${dropText(flow, untilMs)}. ${flow.intended ?? 'You accepted this loss'}`)),
    ...open('new-drop').map((flow) =>
      check.warns(
        `${dropText(flow, untilMs)}. The baseline does not show that this flow worked on flannel`,
        'find out whether you need this flow',
      ),
    ),
  ]
  const unwell = [...new Set(flows.flatMap((flow) => (isFailing(flow) ? [] : flow.unwell)))]
  const rest = dropped.length - mostFindings
  return [
    ...dropped.slice(0, mostFindings),
    ...(rest > 0 ? [check.warns(`${rest} more flows are dropped`, 'to see all of them: migrate report')] : []),
    ...(unwell.length > 0
      ? [check.warns(`since the switch to Cilium, ${firstFew(unwell)}`, 'read the logs of these pods')]
      : []),
    ...(crowded.length > 0
      ? [
          check.warns(
            `${firstFew(crowded)} saw too many flows that are not in the baseline, as after a port scan. Drops of flows that were not recorded before the move may be missing here`,
            'see docs/flows.md#limits',
          ),
        ]
      : []),
    ...(leftOut.length > 0
      ? [check.unsure(`some dropped flows may be missing here: ${firstFew(leftOut)}`, 'see docs/flows.md#limits')]
      : []),
    ...(dropped.length + leftOut.length === 0 && flows.length === judged.flows.length
      ? [check.fine(flowCounts(judged))]
      : []),
  ]
}

/** Whether the nodes watch the flows in this run. */
export const watchesFlows = ({ facts, inventory }: PlanningContext): boolean =>
  facts.flows !== undefined && inventory.cilium.move.kind === 'in-place'

/** null: the run has no flows, or `now` was read without `traffic`. */
export function judgedNow(context: PlanningContext, { kube, traffic }: Facts): JudgedFlows | null {
  const { flows } = context.facts
  return flows === undefined || traffic === undefined ? null : judgeFlows(context, flows, kube, traffic)
}

/** For a gate that reads `kube` and `traffic`. */
export function flowsStillWork(context: PlanningContext, now: Facts): Finding[] {
  const judged = judgedNow(context, now)
  return judged === null ? [] : flowFindings(judged, { ...now, waits: true })
}
