/** The order of a rollback, what it can undo without some nodes, and what it leaves. Pure. */
import { FailedError } from '../base/errors.ts'
import { ifGoneForGood } from './lock.ts'
import { CLUSTER, type Target, type UndoWhileDown } from './model.ts'
import type { IntentState } from './state.ts'

/** Nodes that do not answer, with why. */
export type Down = ReadonlyMap<Target, FailedError>

/** The undo of one step, with its place in a rollback. A step that may be left for later can have a second leg. */
export interface Leg {
  readonly stepId: string
  /** Takes the place of the step's `undoWhileDown`. */
  readonly whileDown?: UndoWhileDown
  /**
   * What follows if the undo fails on a target. Absent: the rollback ends.
   * - holds-node: the rollback goes on without that node, as if it were down.
   * - stays: the change stays, for a later leg or a later rollback.
   * - passes: the change counts as undone. For an undo that only brings back what the next ones take away again.
   */
  readonly ifStuck?: 'holds-node' | 'stays' | 'passes'
  /** How long each of its waits may last without progress. */
  readonly patienceMs?: number
  /** The rollback ends unless at least one of the step's targets is without its change afterwards. */
  readonly needsOne?: true
  /** If the undo fails and the context then makes room on that node, it is tried again. */
  readonly needsRoom?: true
  /** Id of a step that must be undone first. Until then this one stays. */
  readonly after?: string
  /** An earlier leg, or the undo of `after`, has taken this change away too, so nothing is sent. */
  readonly isCovered?: true
  /** What it costs to go on, if these targets are stuck or these nodes are down. The operator is asked. */
  costs?(targets: readonly Target[]): string
}

/** Each step once, where it is first undone. One that another step's undo covers is left out. */
export const firstLegs = <One extends Leg>(legs: readonly One[]): One[] =>
  legs.filter((leg, at) => !leg.isCovered && legs.findIndex(({ stepId }) => stepId === leg.stepId) === at)

/** A leg, with what is left of its step. */
export interface Undoing extends Leg {
  readonly intents: readonly IntentState[]
  /** False: its undo is not needed, and sends nothing. */
  readonly acts: boolean
}

export const acts = (legs: readonly Undoing[]): boolean => legs.some((leg) => leg.acts)

/** The intents that a leg can undo while these nodes are down. null: the rollback must end before it. */
export function withoutNodes(
  { intents, acts, whileDown, isCovered }: Undoing,
  down: readonly Target[],
): IntentState[] | null {
  if (down.length === 0 || isCovered) return [...intents]
  const possible = intents.filter(({ target }) => !down.includes(target))
  const rule = acts ? whileDown : 'goes-on'
  if (rule === undefined || (rule === 'all-or-none' && possible.length < intents.length)) return null
  return rule === 'waits' ? [] : possible
}

/** How many of the first legs are undone whichever nodes are down. They need not wait to learn that. */
export function urgentCount(legs: readonly Undoing[]): number {
  const isUrgent = (leg: Undoing) =>
    (!leg.acts || leg.whileDown === 'goes-on') && leg.intents.every(({ target }) => target === CLUSTER)
  const other = legs.findIndex((leg) => !isUrgent(leg))
  return other === -1 ? legs.length : other
}

/** `on a1: adopt, keeper; on cluster: decision`. Targets with the same steps stand together. */
export function leftText(legs: readonly Undoing[]): string {
  const covered = new Set(legs.flatMap(({ stepId, isCovered }) => (isCovered ? stepId : [])))
  const acting = legs.filter((leg) => leg.acts && !covered.has(leg.stepId))
  const intents = (acting.length > 0 ? acting : legs).flatMap((leg) => leg.intents)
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

/** The legs that can undo something while these nodes are down, up to the first that ends the rollback. */
function possibleLegs(legs: readonly Undoing[], down: readonly Target[]): Undoing[] {
  const end = legs.findIndex((leg) => withoutNodes(leg, down) === null)
  return legs.slice(0, end === -1 ? undefined : end).filter((leg) => withoutNodes(leg, down)?.length)
}

/** A rollback that can get nowhere does not begin, so the run can still go either way. */
export function refuseIfAllWaits(legs: readonly Undoing[], down: Down, command: string): void {
  const names = [...down.keys()]
  const isHopeless = legs.some((leg) => leg.needsOne && withoutNodes(leg, names)?.length === 0)
  if (!acts(legs) || (acts(possibleLegs(legs, names)) && !isHopeless)) return
  const why = [...down.values()].map(({ message }) => message)
  const reason = isHopeless
    ? `it needs ${names.length === 1 ? '' : 'one of '}${names.join(', ')}`
    : `${names.join(', ')} would come back in a state that does not match the other nodes`
  throw new FailedError([...why, `Nothing was rolled back: from where this run stands, ${reason}`].join('\n'), {
    next: whenBack(names, command),
  })
}
