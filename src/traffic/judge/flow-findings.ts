/** The findings about the recorded flows. Pure. */

import { type Finding, isBlocking } from '../../engine/model.ts'
import { awaiting } from '../../engine/patience.ts'
import { howToAccept } from '../../model/facts/accepted.ts'
import { about, firstFew } from '../../model/steps/finding.ts'
import { flowCounts, isFailing, type JudgedFlow, type JudgedFlows } from './flows.ts'
import { nextAttempt } from './in-progress.ts'
import { isBroken, type Judged, ofSort } from './judge.ts'
import { ifAny } from './wording.ts'

/** A pod's owner can make thousands. */
const mostFindings = 20

export const flowsHold = about('flows-hold', 'flows that worked on flannel work on Cilium')

export const repairOf = ({ name, remedy }: JudgedFlow): string =>
  `${remedy ?? 'see docs/flows.md#in-the-trial'}. This finding clears when the flow gets an answer again. To accept the loss of the flow, ${howToAccept([name])}`

/** @param waits whether the caller asks again, so that a drop of the last seconds can hold it up */
export function flowFindings(judged: readonly Judged[], all: JudgedFlows, waits: boolean): Finding[] {
  const { leftOut, crowded = [] } = all
  const flows = ofSort(judged, 'flow')
  // A flow whose probe has failed too is named there.
  const named = new Set(
    ofSort(judged, 'egress').flatMap(({ flow, result }) => (result === 'silent' && flow ? flow : [])),
  )
  const open = (state: JudgedFlow['state']) =>
    flows.filter(({ seen, verdict }) => seen.state === state && verdict !== 'as-planned')
  const dropped = [
    ...open('just-dropped').flatMap(({ name, seen }) =>
      awaiting('the nodes watch whether the flow recovers', [
        (waits ? flowsHold.unknown : flowsHold.unsure)(
          `${name} was dropped just now: ${seen.reason}`,
          'wait half a minute',
        ),
      ]),
    ),
    ...[...open('partly-dropped'), ...open('unanswered').filter(({ name }) => !named.has(name))].flatMap(
      ({ text, seen }) =>
        awaiting(nextAttempt(seen, all.untilMs), [
          waits && seen.isLasting
            ? flowsHold.harms([seen.name], text, repairOf(seen))
            : flowsHold.warns(text, repairOf(seen)),
        ]),
    ),
    ...flows
      .filter(
        ({ verdict, should, result, name }) =>
          verdict === 'as-planned' && should === 'answer' && result === 'silent' && !named.has(name),
      )
      .map(({ text, seen }) => flowsHold.warns(`${text}. ${seen.intended ?? 'You accepted this loss'}`)),
    ...open('new-drop').map(({ name, text }) =>
      waits && all.lacksRecording
        ? flowsHold.harms(
            [name],
            `${text}. Only the machine that began the move knows whether this flow worked on flannel`,
            'find out whether you need this flow. If you do: migrate rollback --to before-switch',
          )
        : flowsHold.warns(
            `${text}. The baseline does not show that this flow worked on flannel`,
            'find out whether you need this flow',
          ),
    ),
  ]
  const unwell = [...new Set(all.flows.flatMap((flow) => (isFailing(flow) ? [] : flow.unwell)))]
  const rest = dropped.length - mostFindings
  const isFine = dropped.length + leftOut.length + named.size === 0 && !judged.some(isBroken)
  return [
    ...dropped.toSorted((a, b) => Number(isBlocking(b)) - Number(isBlocking(a))).slice(0, mostFindings),
    ...(rest > 0 ? [flowsHold.warns(`${rest} more flows are dropped`, 'to see all of them: migrate report')] : []),
    ...ifAny(unwell, () =>
      flowsHold.warns(`since the switch to Cilium, ${firstFew(unwell)}`, 'read the logs of these pods'),
    ),
    ...ifAny(crowded, () =>
      flowsHold.warns(
        `${firstFew(crowded)} saw too many flows that are not in the baseline, as after a port scan. Drops of flows that were not recorded before the move may be missing here`,
        'see docs/flows.md#limits',
      ),
    ),
    ...ifAny(leftOut, () =>
      flowsHold.unsure(`some dropped flows may be missing here: ${firstFew(leftOut)}`, 'see docs/flows.md#limits'),
    ),
    ...(isFine ? [flowsHold.fine(flowCounts(all))] : []),
  ]
}
