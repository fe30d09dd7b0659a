import { z } from 'zod'
import { createRedactor } from '../access/ssh/secrets.ts'
import { FailedError, InputError, MigrateError, messageOf } from '../base/errors.ts'
import { guarded } from '../changes/guard/guarded.ts'
import { rulesetNames } from '../cluster/netfilter/facts.ts'
import type { Json } from '../engine/json.ts'
import { bind, type ChangeStep, type Operation, type Target, type TaskContext } from '../engine/model.ts'
import { untilStopped } from '../engine/operator.ts'
import type { Facts } from '../model/facts/facts.ts'
import type { World } from '../model/steps/world.ts'
import { type Asking, answerOf, familyOf } from './answers.ts'
import { id, isFunction, parseDefinition, seeManual, text } from './definition.ts'
import { at, calling, mistake, placeOf } from './place.ts'
import type { Step } from './runbook.ts'
import {
  type Access,
  callOn,
  type On,
  onSchema,
  readLimitMs,
  type StepContext,
  targetsOf,
  timeoutSchema,
} from './target.ts'

type Action<State> = (context: StepContext, before: State) => unknown

export interface StepDefinition<State> {
  /** In kebab-case, and unique in the runbook. The journal, `--until` and `rollback --to` use it. */
  id: string
  title: string
  on: On
  /** Looks, and changes nothing: `plan` calls it. Plan and journal keep what it returns, which is JSON without secrets. */
  read(context: StepContext): State | Promise<State>
  /** Whether the target needs no change. After `apply`, `read` is repeated until this is true. */
  isDone(state: State): boolean
  /** Must be safe on a change that was half made: `resume` calls it again. */
  apply: Action<State>
  /** Gets what `read` returned just before `apply`. Must be safe on a change that was half made, and when called twice. */
  undo: Action<State> | { notNeeded: string } | { impossible: string }
  /** For the operator who is asked about the step. */
  why?: string
  /** What can go wrong. */
  risk?: string
  /** Default: one target after the other. */
  order?: 'serial' | 'parallel'
  /** For each target. Default: five minutes. */
  timeoutMs?: number
  /** A node that the step cuts off restores its own interfaces, addresses and routes, and these tables: `ip-nft filter`. */
  guard?: boolean | { tables: readonly string[] }
  /** What the step and its undo interrupt, and for how long on all targets together. */
  outage?: { what: string; expectedMs: number }
}

const tableSchema = z.templateLiteral([z.enum(rulesetNames), ' ', z.enum(['filter', 'nat', 'mangle', 'raw'])])

const definitionSchema = z.strictObject({
  id,
  title: text,
  on: onSchema,
  read: isFunction,
  isDone: isFunction,
  apply: isFunction,
  undo: z.union([isFunction, z.strictObject({ notNeeded: text }), z.strictObject({ impossible: text })], {
    error: "expected a function, { notNeeded: 'why' } or { impossible: 'why' }",
  }),
  why: text.optional(),
  risk: text.optional(),
  order: z.enum(['serial', 'parallel']).optional(),
  timeoutMs: timeoutSchema.optional(),
  guard: z
    .union([z.boolean(), z.strictObject({ tables: z.array(tableSchema).min(1) })], {
      error: "expected true, or tables of iptables: { tables: ['ip-nft filter', 'ip6-legacy nat'] }",
    })
    .optional(),
  outage: z.strictObject({ what: text, expectedMs: z.int().positive() }).optional(),
})

/** All that an undo needs. */
interface Change {
  before: Json
}

const pollMs = 1000
const maxStateChars = 65_536

/**
 * A step that changes something. It is planned, asked about, journalled, resumed and rolled back like a built-in one.
 * @throws InputError with the file, line and key of a mistake
 */
export function step<State>(definition: StepDefinition<State>): Step {
  const place = placeOf()
  parseDefinition('step', definitionSchema, definition, place)
  const own = { ...(definition as StepDefinition<unknown>), place }
  const targets = (facts: Facts): Target[] => targetsOf(own.on, facts, place)
  const made: ChangeStep<Facts, World> & Asking = {
    kind: 'change',
    id: own.id,
    title: own.title,
    why: own.why ?? 'Your runbook adds this step.',
    risk: own.risk ?? 'Your runbook names no risk for this step.',
    order: own.order ?? 'serial',
    timeoutMs: own.timeoutMs ?? 300_000,
    ...(own.outage && { outage: own.outage }),
    unpredictable: true,
    targets,
    operation: bind(operationOf(own), () => undefined),
    place,
    question: { isPlanned: true, targets, ask: (access, target) => readState(own, access, target) },
  }
  if (!own.guard) return made
  const tables = own.guard === true ? [] : own.guard.tables
  return guarded(made, {
    scope: () => ({ agent: false, tables, always: true }),
    does: `restores ${tables.map((table) => `the table ${table}, `).join('')}its own interfaces, addresses and routes`,
  })
}

type Own = StepDefinition<unknown> & { place: string | undefined }

function operationOf(own: Own): Operation<Facts, World, undefined, Change> {
  const act = (action: Action<unknown>) => async (world: World, target: Target, change: Change, task: TaskContext) => {
    const call = { target, mode: 'write', timeoutMs: task.remainingMs(), signal: task.signal } as const
    await callOn(world, call, (context) => action(context, structuredClone(change.before)))
  }
  const waitUntil = (done: boolean) => async (world: World, target: Target, _change: Change, task: TaskContext) => {
    for (;;) {
      try {
        const state = await readState(own, world, target)
        if (isDone(own, state) === done) return
        task.say(
          `waiting for ${done ? 'isDone to be true' : 'isDone to be false after the undo'}: read returns ${shown(state)}`,
        )
      } catch (error) {
        // What the step restarted may not answer yet.
        if (!(error instanceof FailedError)) throw error
        task.say(error.message)
      }
      await untilStopped(task.stop, () =>
        world.clock.sleep(pollMs, AbortSignal.any([task.signal, task.stop ?? task.signal])),
      )
    }
  }
  const { undo } = own
  return {
    // A name for each step: no other step can undo its changes.
    name: `own.${own.id}`,
    reads: [familyOf(own.id)],
    diff(facts, target) {
      const before = answerOf(facts, own.id, target)
      return isDone(own, before) ? null : { before }
    },
    predict: (facts) => facts,
    // The plan promises that the step runs on this target. What it finds there may depend on the steps before it.
    fingerprint: () => 'needs the change',
    render: ({ before }) => ({ summary: own.title, notes: [`before: ${shown(before)}`] }),
    apply: act(own.apply),
    verify: waitUntil(true),
    undo:
      typeof undo === 'function'
        ? { how: "run the step's undo with the state from before the step", run: act(undo), verify: waitUntil(false) }
        : undo,
  }
}

function isDone(own: Own, state: Json): boolean {
  const done: unknown = calling(() => own.isDone(structuredClone(state)))
  if (typeof done === 'boolean') return done
  throw mistake(own.place, `${own.id}: isDone must return true or false, and cannot be async`, seeManual)
}

async function readState(own: Own, access: Access, target: Target): Promise<Json> {
  const state = await callOn(access, { target, mode: 'read', timeoutMs: readLimitMs }, own.read).catch((error) => {
    if (error instanceof InputError) throw error
    const next =
      "Check that the node or the API answers, and check this step's function read. If a command is allowed to fail, use $`…`.nothrow()"
    const context = { next, ...(error instanceof MigrateError ? error.context : {}), step: own.id }
    throw new FailedError(at(own.place, `${own.id}: read failed: ${messageOf(error)}`), context, error)
  })
  const refused = (what: string, next: string) => mistake(own.place, `${own.id}: read returned ${what}`, next)
  if (!z.json().safeParse(state).success)
    throw refused(
      'something that is not JSON',
      'Return plain data, with null for nothing. To return the output of a command, use $`…`.text()',
    )
  const json = JSON.stringify(state)
  if (json.length > maxStateChars)
    throw refused(`${json.length} characters; the limit is ${maxStateChars}`, 'Return only what isDone and undo need')
  // Masking would not do: the undo would write the mask.
  if (createRedactor().mask(json) !== json)
    throw refused(
      'what looks like a secret',
      "Plans and journals store what a step's function read returns. Return a digest instead, and let apply keep a copy of the secret on the node",
    )
  return JSON.parse(json) as Json
}

function shown(state: Json): string {
  const json = JSON.stringify(state)
  return json.length > 200 ? `${json.slice(0, 200)}...` : json
}
