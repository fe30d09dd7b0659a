/** What a rollback can undo while nodes are down, and what it leaves. Pure. */
import { CLUSTER, type Target, type UndoWhileDown } from './model.ts'
import type { IntentState } from './state.ts'

export interface Undoing {
  stepId: string
  intents: readonly IntentState[]
  /** False: its undo is not needed, and sends nothing. */
  acts: boolean
  whileDown: UndoWhileDown | undefined
}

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
  const isUrgent = ({ acts, whileDown, intents }: Undoing) =>
    (!acts || whileDown === 'goes-on') && intents.every(({ target }) => target === CLUSTER)
  const other = steps.findIndex((step) => !isUrgent(step))
  return other === -1 ? steps.length : other
}

/** `on a1: adopt, keeper; on cluster: decision`. Targets with the same steps stand together. */
export function leftText(steps: readonly Undoing[]): string {
  const acting = steps.filter(({ acts }) => acts)
  const intents = (acting.length > 0 ? acting : steps).flatMap((step) => step.intents)
  const lists = [...Map.groupBy(intents, ({ target }) => target)].map(([target, own]) => ({
    where: target === CLUSTER ? 'the cluster' : target,
    ids: [...new Set(own.map(({ stepId }) => stepId))].join(', '),
  }))
  return [...Map.groupBy(lists, ({ ids }) => ids)]
    .map(([ids, same]) => `on ${same.map(({ where }) => where).join(', ')}: ${ids}`)
    .join('; ')
}
