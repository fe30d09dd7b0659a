/** What a rollback can undo while nodes are down, and what it leaves. Pure. */
import { FailedError } from '../base/errors.ts'
import { ifGoneForGood } from './lock.ts'
import { CLUSTER, type Target, type UndoWhileDown } from './model.ts'
import type { IntentState } from './state.ts'

/** Nodes that do not answer, with why. */
export type Down = ReadonlyMap<Target, FailedError>

export interface Undoing {
  stepId: string
  intents: readonly IntentState[]
  /** False: its undo is not needed, and sends nothing. */
  acts: boolean
  whileDown: UndoWhileDown | undefined
}

export const acts = (steps: readonly Undoing[]): boolean => steps.some((step) => step.acts)

/** @param steps in the rollback's order */
export function withoutNodes<Step extends Undoing>(steps: readonly Step[], down: readonly Target[]): Step[] {
  if (down.length === 0) return [...steps]
  const possible: Step[] = []
  for (const step of steps) {
    const intents = step.intents.filter(({ target }) => !down.includes(target))
    const rule = step.acts ? step.whileDown : 'goes-on'
    if (rule === undefined || (rule === 'all-or-none' && intents.length < step.intents.length)) break
    if (rule !== 'waits' && intents.length > 0) possible.push({ ...step, intents })
  }
  return possible
}

/** How many of the first steps are undone whichever nodes are down. They need not wait to learn that. */
export function urgentCount(steps: readonly Undoing[]): number {
  const isUrgent = (step: Undoing) =>
    (!step.acts || step.whileDown === 'goes-on') && step.intents.every(({ target }) => target === CLUSTER)
  const other = steps.findIndex((step) => !isUrgent(step))
  return other === -1 ? steps.length : other
}

/** `on a1: adopt, keeper; on cluster: decision`. Targets with the same steps stand together. */
export function leftText(steps: readonly Undoing[]): string {
  const acting = steps.filter((step) => step.acts)
  const intents = (acting.length > 0 ? acting : steps).flatMap((step) => step.intents)
  const lists = [...Map.groupBy(intents, ({ target }) => target)].map(([target, own]) => ({
    where: target === CLUSTER ? 'the cluster' : target,
    ids: [...new Set(own.map(({ stepId }) => stepId))].join(', '),
  }))
  return [...Map.groupBy(lists, ({ ids }) => ids)]
    .map(([ids, same]) => `on ${same.map(({ where }) => where).join(', ')}: ${ids}`)
    .join('; ')
}

export const whenBack = (down: readonly Target[], command: string): string =>
  `When ${down.join(', ')} ${down.length === 1 ? 'answers' : 'answer'} again: ${command}. ${ifGoneForGood}`

/** A rollback that can undo nothing does not begin, so the run can still go either way. */
export function refuseIfAllWaits(steps: readonly Undoing[], down: Down, command: string): void {
  const names = [...down.keys()]
  if (!acts(steps) || acts(withoutNodes(steps, names))) return
  const why = [...down.values()].map(({ message }) => message)
  const unsafe = `Nothing was rolled back: from where this run stands, ${names.join(', ')} would come back in a state that does not match the other nodes`
  throw new FailedError([...why, unsafe].join('\n'), { next: whenBack(names, command) })
}
