/** The flows on Cilium in a few lines. */

import { duration } from '../base/duration.ts'
import { visible } from '../base/visible.ts'
import type { JudgedFlow, JudgedFlows } from '../traffic/judge/flows.ts'
import { dropText, flowCounts, isFailing } from '../traffic/judge/flows.ts'
import { paragraph } from './table.ts'
import { dateAndTime } from './times.ts'

/** @param drops whether to list them too. `verify` has them among its findings */
export function flowsText(
  judged: JudgedFlows,
  width: number,
  { drops, listed = 3 }: { drops: boolean; listed?: number },
): string[] {
  const { flows, untilMs } = judged
  const list = (title: string, those: readonly JudgedFlow[], textOf: (flow: JudgedFlow) => string) => {
    if (those.length === 0) return []
    const lines = those.slice(0, listed).flatMap((flow) => paragraph(visible(textOf(flow)), width, '    ', '      '))
    const rest = those.length - listed
    return [`  ${title}`, ...lines, ...(rest > 0 ? [`    and ${rest} more. To see all: migrate report`] : [])]
  }
  const dropped = drops ? flows.filter(isFailing) : []
  const seenMs = ({ answeredMs, beforeMs }: JudgedFlow) => Number(answeredMs ?? beforeMs)
  // What ran last should have run again first.
  const unseen = flows.filter(({ state }) => state === 'not-seen').toSorted((a, b) => seenMs(b) - seenMs(a))
  const why = (flow: JudgedFlow) =>
    `${dropText(flow, untilMs)}${flow.accepted ? ' (accepted)' : flow.intended ? `. ${flow.intended}` : ''}`
  const lastRan = (flow: JudgedFlow) => `${flow.name}, last seen ${duration(untilMs - seenMs(flow))} ago`
  return [
    ...paragraph(flowCounts(judged), width, '', '  '),
    ...list('Dropped', dropped, why),
    ...list('Not seen yet', unseen, lastRan),
  ]
}

/** For `status`, which contacts no node. */
export function lastFlowsText(judged: JudgedFlows | null, width: number): string {
  if (judged === null) return '\nThe nodes record which flows Cilium drops. To see those flows: migrate verify\n'
  const head = paragraph(
    `Flows as of ${dateAndTime(judged.untilMs).slice(0, -3)} UTC. To update this list: migrate verify`,
    width,
  )
  return `\n${[...head, ...flowsText(judged, width, { drops: true })].join('\n')}\n`
}
