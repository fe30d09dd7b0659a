import type { Json } from '../../src/engine/json.ts'
import { digestOf } from '../../src/engine/json.ts'
import type { Plan } from '../../src/engine/model.ts'
import type { PlanFile } from '../../src/engine/plan-file.ts'
import { between, nextRandom, oneOf, type RandomState } from './random.ts'

type Container = Record<string, Json> | Json[]
const isContainer = (value: Json | undefined): value is Container => typeof value === 'object' && value !== null
const keysOf = (value: Container) => Object.keys(value) as [string, ...string[]]
const at = (value: Container, key: string) => (value as Record<string, Json>)[key]

/** A place in a plan file, as keys from its top. */
function somePlace(file: Container, random: RandomState): string[] {
  const path: string[] = []
  for (let value: Json | undefined = file; isContainer(value) && keysOf(value).length > 0;) {
    // Large parts, such as the netfilter rules, do not take all the changes: each key is as likely as its neighbours.
    const key = oneOf(random, keysOf(value))
    path.push(key)
    value = at(value, key)
    if (path.length > 2 && nextRandom(random) < 0.1) break
  }
  return path
}

/** What a value may become: one like it from elsewhere in the file, or one that is nearly the same. */
function otherValue(value: Json | undefined, elsewhere: Json | undefined, random: RandomState): Json {
  const otherKind = oneOf<Json>(random, [null, '', 0, true, [], {}, '../../s1/etc/passwd'])
  if (nextRandom(random) < 0.1) return otherKind
  if (typeof value === 'boolean') return !value
  if (typeof value === 'number') return oneOf(random, [value + 1, value - 1, 0, value * 1000])
  if (typeof value === 'string') {
    if (typeof elsewhere === 'string' && nextRandom(random) < 0.4) return elsewhere
    const cut = between(random, 0, value.length)
    // Where a comment stands, the second one is a part of it, but not for helm.
    const evil = ['\nimage: {override: evil}\n', ' # a\u0085image: {override: evil}\u0085# ']
    return `${value.slice(0, cut)}${oneOf(random, ['', 'x', '0', ...evil, ' --flag'])}${value.slice(cut)}`
  }
  if (Array.isArray(value) && value.length > 1) {
    const first = between(random, 0, value.length - 1)
    const second = between(random, 0, value.length - 1)
    const swapped = value.with(first, value[second] ?? null).with(second, value[first] ?? null)
    return oneOf<Json>(random, [swapped, value.toSpliced(first, 1), [...value, value[first] ?? null], []])
  }
  return otherKind
}

export interface Altered {
  file: PlanFile
  /** The kind of place, and whether it was removed. */
  what: string
}

/**
 * Changes one thing in a plan file, and makes all digests again, as anybody can.
 * @param replan makes the plan from the changed facts. Given: the author also ran the planner on them
 */
export function alterPlan(original: PlanFile, random: RandomState, replan: ((facts: unknown) => Plan) | null): Altered {
  const file = structuredClone(original) as unknown as Record<'plan' | 'facts', Container>
  const top = replan === null ? oneOf(random, ['plan', 'facts'] as const) : 'facts'
  const path = somePlace(file[top], random)
  const donor = somePlace(file[top], random).reduce<Json | undefined>(
    (value, key) => (isContainer(value) ? at(value, key) : undefined),
    file[top],
  )
  const holder = path.slice(0, -1).reduce<Container>((value, key) => at(value, key) as Container, file[top])
  const key = path.at(-1) ?? ''
  const isRemoved = nextRandom(random) < 0.2
  if (!isRemoved) Object.assign(holder, { [key]: otherValue(at(holder, key), donor, random) })
  else if (Array.isArray(holder)) holder.splice(Number(key), 1)
  else delete holder[key]
  const plan = replan === null ? (file.plan as unknown as Plan) : replan(file.facts)
  if (top === 'facts') plan.factsDigest = digestOf(file.facts)
  return {
    file: { plan, facts: file.facts },
    what: `${isRemoved ? 'without' : 'other'} ${top}.${path.map((part) => (/^(\d+|[sa]\d)$/.test(part) ? '*' : part)).join('.')}`,
  }
}
