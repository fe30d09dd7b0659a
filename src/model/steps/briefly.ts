/** For what only makes a step gentler: it is tried for a short time, and the step goes on without it. */
import { KubeError } from '../../access/kube/errors.ts'
import { duration } from '../../base/duration.ts'
import { BlockedError, MigrateError } from '../../base/errors.ts'
import { within } from '../../base/within.ts'
import type { TaskContext } from '../../engine/model.ts'
import type { World } from './world.ts'

export const briefMs = 10_000

/** A webhook may answer with pages of text. */
const mostReasonChars = 300

/** @throws what is a fault of our own, and a host key that is not the known one */
function reasonOf(error: unknown): string {
  if (!(error instanceof MigrateError) || error instanceof BlockedError) throw error
  const text = error.message.replaceAll(/\s+/g, ' ').trim()
  return text.length > mostReasonChars ? `${text.slice(0, mostReasonChars)}…` : text
}

const noAnswer = (limitMs: number): string => `no answer in ${duration(limitMs)}`

/** The answer, or why there is none. Only a rollback is in a hurry: a run gives a slow cluster its time. */
export async function tryToRead<Answer>(
  { clock }: Pick<World, 'clock'>,
  { isRollback }: Pick<TaskContext, 'isRollback'>,
  reading: Promise<Answer>,
): Promise<{ answer: Answer } | { why: string }> {
  const ended = reading.then(
    (answer) => ({ answer }),
    (error: unknown) => ({ why: reasonOf(error) }),
  )
  return (await (isRollback ? within(clock, briefMs, ended) : ended)) ?? { why: noAnswer(briefMs) }
}

/** A write that was refused, or got no answer. One without an answer may have been made, or may still be. */
export interface Missed<Item> {
  item: Item
  why: string
}

const mostAtOnce = 16
const pauseMs = 1_000

/** Not a conflict, too many requests, or an API or a webhook that is down. */
const isFinal = (error: unknown): boolean =>
  error instanceof KubeError && error.status < 500 && ![409, 429].includes(error.status)

/**
 * Sends a write for each item, and repeats those whose failure may pass. The limit is for all of them together: a webhook that
 * hangs costs each write up to 30 s. Nothing is sent after it.
 */
export async function tryToWrite<Item>(
  { clock }: Pick<World, 'clock'>,
  items: readonly Item[],
  write: (item: Item) => Promise<unknown>,
  limitMs = briefMs,
): Promise<Missed<Item>[]> {
  const missed = new Map(items.map((item) => [item, noAnswer(limitMs)]))
  const queue = [...items]
  const over = new AbortController()
  async function work(): Promise<void> {
    while (queue.length > 0 && !over.signal.aborted) {
      const item = queue.shift() as Item
      try {
        await write(item)
        missed.delete(item)
      } catch (error) {
        missed.set(item, reasonOf(error))
        if (isFinal(error)) continue
        await clock.sleep(pauseMs, over.signal).catch(() => undefined)
        queue.push(item)
      }
    }
  }
  try {
    if (items.length > 0) await within(clock, limitMs, Promise.all(items.slice(0, mostAtOnce).map(work)))
  } finally {
    over.abort()
  }
  return [...missed].map(([item, why]) => ({ item, why }))
}
